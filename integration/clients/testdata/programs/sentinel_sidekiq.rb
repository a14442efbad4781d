# Jobs of Sidekiq, whose Redis is found by Sentinel's commands. By itself it has a job done for each line that it reads.
require "sidekiq"

Redis.silence_deprecations = true
sentinels = ENV["SENTINELS"].split(",").map { |a| a.rpartition(":") }.map { |host, _, port| { host: host, port: port.to_i } }
place = { url: "redis://any-name", sentinels: sentinels, role: :master, username: ENV["REDIS_USER"], password: ENV["REDIS_TOKEN"] }
Sidekiq.configure_client { |config| config.redis = place }
Sidekiq.configure_server { |config| config.redis = place }

class Add
  include Sidekiq::Worker

  def perform(x, y)
    Sidekiq.redis { |c| c.lpush("sums", x + y) }
  end
end

if $PROGRAM_NAME == __FILE__
  $stdout.sync = true
  while gets
    Add.perform_async(20, 22)
    sum = Sidekiq.redis { |c| c.brpop("sums", timeout: 60) }
    abort "got #{sum}" unless sum&.last == "42"
    puts "ok"
  end
end
