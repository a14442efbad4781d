# Writes each key that it reads from its input through the primary, which it finds by Sentinel's commands.
require "redis"

sentinels = ENV["SENTINELS"].split(",").map { |a| a.rpartition(":") }.map { |host, _, port| { host: host, port: port.to_i } }
primary = Redis.new(url: "redis://any-name", sentinels: sentinels, role: :master, username: ENV["REDIS_USER"], password: ENV["REDIS_TOKEN"])
$stdout.sync = true
while (line = gets)
  deadline = Time.now + 60
  begin
    primary.set(line.strip, "v")
  rescue Redis::BaseError => e
    abort e.message if Time.now > deadline
    primary.close if e.is_a?(Redis::CommandError) # it stays where it is otherwise, also with Redis
    sleep 0.01
    retry
  end
  puts "ok"
end
