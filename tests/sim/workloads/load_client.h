// A client for measuring throughput: the production client with a load generator on top, which
// offers SETs or GETs at a given rate and verifies every reply. Testbed owns and polls it.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "statemachine/client.h"

namespace annulus::sim {

constexpr std::uint8_t kLoadService = 1;

struct Load {
  static constexpr std::uint64_t kEndless = ~std::uint64_t{0};

  /// GETs read the keys that the SETs of the client `owner` wrote, with the same `value_bytes`.
  bool reads = false;
  std::uint32_t owner = 0;
  std::uint32_t value_bytes = 1'024;
  /// Commands take the keys in turn. With SETs, a multiple of LoadClient::kSessions or no less than
  /// `commands`, so that one session orders all writes to a key.
  std::uint32_t keys = 512;
  std::uint64_t commands = kEndless;
  /// Commands are offered at this rate whether or not the cluster keeps up; those that the client
  /// refuses wait. 0 offers all at once.
  double per_second = 0;
  std::uint32_t outstanding_max = ~0u;
  Nanos deadline = 0;  // 0 is the client's default
};

class LoadClient final : public dataplane::Stage, public statemachine::CompletionSink {
 public:
  /// As many sessions and as large a window as a proxy has.
  static constexpr std::uint32_t kSessions = 8;
  static constexpr std::uint32_t kSessionWindow = 512;

  LoadClient(std::uint32_t index, const statemachine::ClientOptions& options,
             const consensus::Configuration& configuration, dataplane::Transport& transport);

  /// Names the keys that it writes; see Load::owner.
  std::uint32_t owner() const { return index_; }
  bool ready() const;
  /// Once, when ready().
  void start(const Load& load, Nanos now);

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "load"; }
  void on_completions(std::span<const statemachine::Completion> completions, Nanos now) override;

  /// Every command of its load has been answered or has timed out.
  bool done() const { return answered_ + timed_out_ + wrong_ == load_.commands; }
  std::uint64_t submitted() const { return completed_at_.size(); }
  /// Commands with the right reply.
  std::uint64_t answered() const { return answered_; }
  /// Commands with a wrong status or reply.
  std::uint64_t wrong() const { return wrong_; }
  /// How long each command has taken or has waited so far, counted from when it was due, for those
  /// that were due in [from, to). Needs Load::per_second.
  std::vector<Nanos> latencies(Nanos from, Nanos to, Nanos now) const;
  std::span<const std::byte> value_of(std::uint64_t command) const;
  statemachine::Client& client() { return client_; }

 private:
  Nanos due_at(std::uint64_t command) const;
  Nanos next_offer() const;
  bool submit(Nanos now);
  std::string key_of(std::uint64_t command) const;
  bool is_right(const statemachine::Completion& completion) const;

  const std::uint32_t index_;
  statemachine::Client client_;
  std::vector<statemachine::SessionHandle> sessions_;
  Load load_{.commands = 0};
  Nanos started_at_ = 0;
  std::vector<std::byte> pattern_;   // the value of a key starts at the key's number
  std::vector<Nanos> completed_at_;  // by command; kNever while it is outstanding
  std::uint64_t answered_ = 0;
  std::uint64_t timed_out_ = 0;
  std::uint64_t wrong_ = 0;
};

}  // namespace annulus::sim
