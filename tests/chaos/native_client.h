// Sends single commands through the C++ client, on the keys that the Redis connections use.
#pragma once

#include <memory>

#include "node/config.h"
#include "statemachine/client.h"
#include "tests/chaos/history.h"

namespace annulus::chaos {

class NativeClient final : private statemachine::CompletionSink {
 public:
  NativeClient(const tools::Config& config, std::unique_ptr<dataplane::Transport> transport,
               History& history);

  /// Drops the transaction if the client cannot take it now.
  void submit(Transaction transaction);
  /// Adds the transactions that have ended to `ended`.
  void poll(std::vector<const Transaction*>& ended);
  std::size_t outstanding() const { return client_.outstanding(); }

 private:
  void on_completions(std::span<const statemachine::Completion> completions, Nanos now) override;

  History& history_;
  dataplane::TscClock clock_;
  const consensus::Configuration ring_;
  const std::unique_ptr<dataplane::Transport> transport_;
  statemachine::Client client_;
  std::optional<statemachine::SessionHandle> session_;
  std::uint32_t connection_ = UINT32_MAX;  // Each session has a number that no Redis client has.
  std::vector<const Transaction*> ended_;
};

}  // namespace annulus::chaos
