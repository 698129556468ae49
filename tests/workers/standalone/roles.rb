# frozen_string_literal: true

# The loops of the producer and the worker of a Ruby application.
module Roles
  INTERVAL_S = 0.1

  def self.path(name) = File.join(ENV.fetch('JOURNAL'), name)

  def self.record(name, line) = File.write(path(name), "#{line}\n", mode: 'a')

  # Enqueues a job with the block until the process is killed.
  def self.produce
    (1..).each do |number|
      yield number
      record('accepted', number)
    rescue StandardError => e
      record('errors', "#{e.class}: #{e.message}")
    ensure
      sleep INTERVAL_S
    end
  end

  # Checks each acknowledged write once with the block, and repeats only the reads that raise an exception.
  def self.read_back
    checked = 0
    loop do
      sleep INTERVAL_S
      File.read(path('accepted'), mode: 'a+').scan(/(\d+)\n/).flatten.drop(checked).map(&:to_i).each do |number|
        record('completed', number) if yield number
        checked += 1
      end
    rescue StandardError => e
      record('errors', "#{e.class}: #{e.message}")
    end
  end
end
