# frozen_string_literal: true

# Sidekiq with immediate and scheduled jobs. It reads REDIS_URL itself.

require 'sidekiq'
require 'sidekiq/api'
require_relative 'roles'

# The job.
class Complete
  include Sidekiq::Worker

  def perform(number) = Roles.record('completed', number)
end

Redis.silence_deprecations = true
Sidekiq.options[:poll_interval_average] = 1

if $PROGRAM_NAME == __FILE__
  exec('sidekiq', '--require', File.expand_path(__FILE__), '--concurrency', '1') if ARGV[0] == 'worker'
  # Only a successful heartbeat registers the worker.
  sleep Roles::INTERVAL_S while Sidekiq::ProcessSet.new.none?
  Roles.produce do |number|
    Sidekiq::Stats.new if (number % 20).zero?
    (number % 4).zero? ? Complete.perform_in(0.1, number) : Complete.perform_async(number)
  end
end
