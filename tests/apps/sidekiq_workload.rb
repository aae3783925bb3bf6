# A Sidekiq job and its producer for failover.py. job_failures.py describes the files that they
# share. The producer's arguments are the queues that it uses in turn.
require 'sidekiq'
require './sidekiq_settings' # the settings of the manual

def note(file, number)
  File.write(file, "#{number}\n", mode: 'a')
end

class Note
  include Sidekiq::Worker

  def perform(number)
    note('sidekiq.begun', number)
    sleep 0.05
    sleep 0.05 while File.exist?('hold')
    note('sidekiq.done', number)
  end
end

if $PROGRAM_NAME == __FILE__
  (0..).each do |number|
    break if File.exist?('stop')

    begin
      Note.set(queue: ARGV.rotate(number).first || 'default').perform_async(number)
      note('sidekiq.accepted', number)
    rescue Redis::BaseError, SystemCallError => e
      warn "not accepted: #{e.message}"
    end
    sleep 0.05
  end
end
