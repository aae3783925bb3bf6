// A client for tests that sends given commands in one session, and expects each to succeed.
#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <cstring>
#include <deque>
#include <string>

#include "statemachine/client.h"
#include "tests/sim/workloads/names.h"
#include "tests/sim/workloads/workload.h"

namespace annulus::sim {

/// A key of the key-value store in this class. A hash tag would move it to another one.
inline std::string key_of_class(std::uint64_t key_class, std::uint64_t number = 0) {
  std::uint64_t hash = key_class << 56U | number << 32U;
  while (name_with_hash(hash).find('{') != std::string::npos) ++hash;
  return name_with_hash(hash);
}

inline Draw put_command(const std::string& key, const std::string& value) {
  return to_draw(statemachine::kv::KvRequest{
      .op = statemachine::kv::KvOp::kPut, .key = as_bytes(key), .value = as_bytes(value)});
}

class ScriptedClient final : public dataplane::Stage, public statemachine::CompletionSink {
 public:
  ScriptedClient(const statemachine::ClientOptions& options,
                 const consensus::Configuration& configuration, dataplane::Transport& transport)
      : client_(options, configuration, transport, *this),
        session_(client_.open_session(64).value()) {}

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override {
    const bool had_unsent = !unsent.empty();
    for (std::span<std::byte> body; !unsent.empty(); unsent.pop_front()) {
      const Draw& next = unsent.front();
      const auto outcome =
          client_.submit(session_, next.service, next.read_only ? read_flags : 0,
                         static_cast<std::uint32_t>(next.body.size()), 0, now, body, 60 * kSecond);
      if (outcome != statemachine::SubmitOutcome::kAccepted) break;
      std::memcpy(body.data(), next.body.data(), body.size());
    }
    dataplane::PollResult result = client_.poll(now, budget);
    if (had_unsent) result.deadline = std::min(result.deadline, now + 20 * kMicrosecond);
    return result;
  }
  const char* name() const override { return "script"; }
  void on_completions(std::span<const statemachine::Completion> completions, Nanos) override {
    for (const statemachine::Completion& completion : completions) {
      EXPECT_EQ(completion.status, expected_status);
      last_reply = as_string(completion.reply);
    }
  }
  bool is_idle() const { return unsent.empty() && client_.outstanding() == 0; }

  std::uint8_t read_flags = statemachine::kReadOnly;
  CommandStatus expected_status = CommandStatus::kOk;
  std::deque<Draw> unsent;
  std::string last_reply;

 private:
  statemachine::Client client_;
  statemachine::SessionHandle session_;
};

}  // namespace annulus::sim
