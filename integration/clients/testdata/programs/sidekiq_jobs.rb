# Jobs of Sidekiq. Workers load this file; run by itself, it asks for jobs and waits for what comes of them.
#
# Workers take what is due, retries and scheduled jobs, by a script: no job may be lost, or done by two of them.
require "sidekiq"
require "sidekiq/api"

Redis.silence_deprecations = true
Sidekiq.options[:poll_interval_average] = 0.2

class Add
  include Sidekiq::Worker

  def perform(x, y)
    Sidekiq.redis { |c| c.lpush("sums", x + y) }
  end
end

class ThirdTime
  include Sidekiq::Worker
  sidekiq_options retry: 5

  def perform
    Sidekiq.redis do |c|
      raise "on purpose" if c.incr("tries") < 3
      c.lpush("sums", "third")
    end
  end
end

class Broken
  include Sidekiq::Worker
  sidekiq_options retry: 1

  def perform
    raise "for good"
  end
end

def check(what, got, want)
  abort "#{what}: got #{got.inspect}, want #{want.inspect}" unless got == want
end

# Nobody tells when a set has changed.
def await(set)
  deadline = Time.now + 60
  while Time.now < deadline
    job = set.find { |j| yield j }
    return job if job
    sleep 0.01
  end
  abort "#{set.name}: has only #{set.map(&:value)}"
end

# A failed job is due after seconds of the worker's choice. Making it due now leaves the rest to the workers.
def hasten(kind, count)
  await(Sidekiq::RetrySet.new) { |j| j.klass == kind && j["retry_count"] == count }.reschedule(Time.now)
end

def results(n)
  Array.new(n) { Sidekiq.redis { |c| c.brpop("sums", timeout: 60) }&.last }
end

def main
  sleep 0.05 until Sidekiq::ProcessSet.new(false).size >= 2 # a worker that is still starting would die of the signal to stop
  Add.perform_async(1, 2)
  check("a job", results(1), ["3"])
  Add.perform_bulk((1..50).map { |i| [i, i] })
  check("jobs in bulk", results(50).map(&:to_i).sort, (1..50).map { |i| 2 * i })

  ThirdTime.perform_async
  hasten("ThirdTime", 0)
  hasten("ThirdTime", 1)
  check("a job that is retried", results(1), ["third"])

  Broken.perform_async
  hasten("Broken", 0)
  await(Sidekiq::DeadSet.new) { |j| j["error_message"] == "for good" }

  Sidekiq.redis { |c| c.script(:flush) } # the workers load theirs again
  due = Time.now + 1
  (1..100).each { |i| Add.perform_at(due, i, 0) }
  scheduled = Sidekiq::ScheduledSet.new.size
  check("scheduled jobs", scheduled, 100) if Time.now < due
  check("what came of them", results(100).map(&:to_i).sort, (1..100).to_a)

  sizes = [Sidekiq::Queue.new, Sidekiq::ScheduledSet.new, Sidekiq::RetrySet.new].map(&:size)
  check("what is left", sizes, [0, 0, 0])
  check("results that nobody asked for", Sidekiq.redis { |c| c.llen("sums") }, 0)
  puts "ok"
end

main if $PROGRAM_NAME == __FILE__
