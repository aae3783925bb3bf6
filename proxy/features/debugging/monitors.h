// The connections of one thread that have sent MONITOR. Every thread of the proxy puts the lines of
// its commands into this thread's inbox. No command ever waits for a monitor: one that falls behind
// is closed, so a monitor that is still connected has missed nothing. Lines are held until a
// reading of the settings has shown that the monitors' users still had their rights.
#pragma once

#include <atomic>
#include <mutex>
#include <string>
#include <vector>

#include "proxy/cluster/background_job.h"
#include "proxy/cluster/settings_sync.h"
#include "proxy/connections/reply_memory.h"
#include "proxy/connections/reply_queue.h"

namespace annulus::proxy {

class Monitors final : public BackgroundJob {
 public:
  Monitors(ThreadState& state, PerThread<Monitors>& all, ConnectionTable& connections,
           ReplyMemory& memory, ReplyQueue& replies, SettingsSync& settings)
      : state_(state),
        all_(all),
        connections_(connections),
        memory_(memory),
        replies_(replies),
        settings_(settings) {
    all.push_back(this);
  }

  /// Executes MONITOR. Returns false if the connection must wait for its pending commands.
  bool add(Connection& connection);
  /// Does nothing unless the connection is a monitor.
  void forget(Connection& connection);
  /// Shows a command that this thread has accepted to the monitors of all threads.
  void show(const Connection& client, const CommandInfo& command, redis::Arguments arguments);
  void poll(Nanos /*now*/) override {
    if (!receivers_.empty()) deliver();
  }

 private:
  struct Receiver {
    Connection* connection = nullptr;
    std::size_t skipped_bytes = 0;  // The next lines are from before its MONITOR.
  };

  /// Returns whether the inbox was empty. Any thread may call it.
  bool post(std::string_view line);
  void deliver();
  void send_held();

  ThreadState& state_;
  const PerThread<Monitors>& all_;
  ConnectionTable& connections_;
  ReplyMemory& memory_;
  ReplyQueue& replies_;
  SettingsSync& settings_;
  std::vector<Receiver> receivers_;
  std::string held_;
  SettingsReadings::Ticket held_ticket_{};

  /// add() and forget() store it, and show() loads it on any thread. It publishes nothing.
  std::atomic<bool> has_receivers_{false};
  std::mutex inbox_mutex_;
  std::string inbox_;
};

}  // namespace annulus::proxy
