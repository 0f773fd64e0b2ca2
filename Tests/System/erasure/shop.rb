# A Rails cache with default settings on the server at CACHE_URL. The arguments are as in shop.py.
require "active_support"
require "active_support/cache"

action, number, address = ARGV
cache = ActiveSupport::Cache.lookup_store(
  :redis_cache_store, url: ENV.fetch("CACHE_URL"), timeout: 60,
  error_handler: ->(exception:, **) { raise exception })
entries = {
  "users/#{number}" => { email: address },
  "views/orders/#{number}" => "<li>An order at example.org</li>\n" * 50 + "<p>#{address}</p>",
}
if action == "read"
  puts entries.count { |key, value| cache.read(key) == value }
else
  entries.each { |key, value| cache.write(key, value) }
end
