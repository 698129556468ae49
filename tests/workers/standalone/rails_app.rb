# frozen_string_literal: true

# The Redis cache store of Rails.

require 'active_support'
require 'active_support/cache'
require 'active_support/core_ext'
require_relative 'roles'

failures = []
cache = ActiveSupport::Cache.lookup_store(
  :redis_cache_store, url: ENV.fetch('REDIS_URL'), error_handler: ->(exception:, **) { failures << exception }
)
entries = ->(number) { (0...5).to_h { |index| ["rails:#{number}:#{index}", number] } }
# The store ignores errors, so that a failed write would count as acknowledged.
checked = ->(result) { failures.empty? ? result : raise(failures.pop) }

if ARGV[0] == 'worker'
  Roles.read_back { |number| checked[cache.read_multi(*entries[number].keys)] == entries[number] }
else
  Roles.produce { |number| checked[cache.write_multi(entries[number])] }
end
