# Sidekiq jobs, and checks of queues, schedules, retries and statistics. libraries.py runs the
# sidekiq command with this file, and the file itself in another process.
require 'sidekiq'
require 'sidekiq/api'
require './sidekiq_settings' # the settings of docs/redis/applications.md

class Append
  include Sidekiq::Worker

  def perform(key, value)
    Sidekiq.redis { |redis| redis.rpush(key, value) }
  end
end

class Flaky
  include Sidekiq::Worker
  sidekiq_options retry: 1
  sidekiq_retry_in { 3600 }

  def perform(name, failures)
    attempt = Sidekiq.redis { |redis| redis.hincrby('attempts', name, 1) }
    raise "attempt #{attempt}" if attempt <= failures

    Append.new.perform('recovered', name)
  end
end

def expect(found, wanted)
  raise "found #{found.inspect}, wanted #{wanted.inspect}" unless found == wanted
end

def wait_until(what)
  deadline = Time.now + 90
  until yield
    raise "not within 90 s: #{what}" if Time.now > deadline

    sleep 0.05
  end
end

def list(key)
  Sidekiq.redis { |redis| redis.lrange(key, 0, -1) }
end

def check_queue
  Sidekiq::Client.push_bulk('class' => Append, 'args' => (1..100).map { |i| ['numbers', i] })
  wait_until('100 jobs run') { list('numbers').size >= 100 }
  expect(list('numbers').map(&:to_i).sort, (1..100).to_a)
  Append.set(queue: 'unserved').perform_async('never', 1)
  expect(Sidekiq::Queue.new('unserved').map(&:args), [['never', 1]])
  expect(Sidekiq::Queue.all.map(&:name), %w[default unserved])
end

def check_schedule
  late = Append.perform_in(3600, 'scheduled', 'late')
  Append.perform_in(1, 'scheduled', 'zwölf')
  wait_until('the scheduled job runs') { list('scheduled').any? }
  expect(list('scheduled').map(&:b), ['zwölf'.b])
  expect(Sidekiq::ScheduledSet.new.find_job(late).args, %w[scheduled late])
end

def check_retries
  Flaky.perform_async('once', 1)
  Flaky.perform_async('always', 9)
  wait_until('both jobs fail') { Sidekiq::RetrySet.new.size == 2 }
  Sidekiq::RetrySet.new.each do |job|
    expect(job['error_message'], 'attempt 1')
    job.reschedule(Time.now)
  end
  wait_until('one recovers and one dies') { list('recovered').any? && Sidekiq::DeadSet.new.any? }
  expect(list('recovered'), ['once'])
  expect(Sidekiq::DeadSet.new.map(&:args), [['always', 9]])
end

def check_statistics
  wait_until('the heartbeat reports all jobs') { Sidekiq::Stats.new.processed == 105 }
  stats = Sidekiq::Stats.new
  expect([stats.failed, stats.enqueued, stats.scheduled_size, stats.dead_size], [3, 1, 1, 1])
  expect(Sidekiq::ProcessSet.new.map { |process| process['concurrency'] }, [3])
  expect(Sidekiq.redis_info['maxmemory_policy'], 'noeviction')
end

if $PROGRAM_NAME == __FILE__
  check_queue
  check_schedule
  check_retries
  check_statistics
  puts 'all checks passed'
end
