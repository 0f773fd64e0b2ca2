# A Sidekiq application on the server at CACHE_URL. It works as mail.py does.
require "sidekiq"

Sidekiq.configure_client { |config| config.redis = { url: ENV.fetch("CACHE_URL") } }
Sidekiq.configure_server { |config| config.redis = { url: ENV.fetch("CACHE_URL") } }

class SendMail
  include Sidekiq::Worker

  def perform(address)
    Sidekiq.redis do |server|
      server.sadd("sent:sidekiq", [address])
      until server.get("hurry")
        sleep 0.6
        break if server.scard("sent:sidekiq") < 100
      end
    end
  end
end

if $PROGRAM_NAME == __FILE__
  delay, *addresses = ARGV
  addresses.each { |address| SendMail.perform_in(Integer(delay), address) }
end
