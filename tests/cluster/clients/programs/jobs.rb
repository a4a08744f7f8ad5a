# frozen_string_literal: true

# A Sidekiq worker that also enqueues its jobs. `../workload.py` has the protocol.

require 'sidekiq/cli'

KEY, MODE, *PORTS = ARGV

# Appends to a file, so that the ledger shows how often each job has run.
class Booking
  include Sidekiq::Worker
  sidekiq_options queue: KEY

  def perform(number)
    File.write(KEY, "-#{number} #{number}\n", mode: 'a')
  end
end

def enqueue_all
  $stdin.each_line do |line|
    Booking.perform_async(Integer(line))
    $stdout.write("ok\n")
  rescue Redis::BaseError => e
    $stdout.write("error #{e.inspect}\n")
  end
end

$stdout.sync = true
addresses = PORTS.map { |port| { host: '127.0.0.1', port: Integer(port) } }
Sidekiq.configure_server do |config|
  config.logger = Sidekiq::Logger.new($stderr)
  config.redis = MODE == 'sentinel' ? { url: 'redis://mymaster', sentinels: addresses } : addresses.first
  config.on(:startup) { Thread.new { enqueue_all } }
end

# Sidekiq loads the application's file, which is already running.
$LOADED_FEATURES << __FILE__
Sidekiq::CLI.instance.parse(['--queue', KEY, '--require', __FILE__])
Sidekiq::CLI.instance.run
