// A client of a simulated cluster. It sends each of its commands at a planned time, waits for the
// answer however long that takes, and records both in the run's history. It also has due timers
// run, because a TimerDriver stands by while others move the clock.
#pragma once

#include <deque>
#include <string>
#include <utility>

#include "node/simulation/run_history.h"
#include "statemachine/client.h"

namespace annulus::tools {

struct PlannedCall {
  Nanos at = 0;
  std::string body;
  bool is_read = false;
};

class RecordingClient final : public dataplane::Stage, private statemachine::CompletionSink {
 public:
  RecordingClient(const statemachine::ClientOptions& options,
                  const consensus::Configuration& members, dataplane::Transport& transport,
                  RunHistory& history);

  /// Calls are sent in the order in which they are planned.
  void plan(PlannedCall call) { planned_.push_back(std::move(call)); }
  bool is_idle() const;

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "client"; }

 private:
  bool submit(const PlannedCall& call, Nanos now);
  void run_due_timers(const std::string& request, std::string_view reply);
  void on_completions(std::span<const statemachine::Completion> completions, Nanos now) override;

  RunHistory& history_;
  const std::uint64_t epoch_;
  const std::uint32_t read_bytes_max_;  // A longer read is ordered as a write.
  statemachine::Client client_;
  const statemachine::SessionHandle session_;
  std::deque<PlannedCall> planned_;
};

}  // namespace annulus::tools
