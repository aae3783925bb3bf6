// A client that keeps the cluster's time as a proxy does, with the production ClusterClock and
// ClockKeeper. It gives keys times to live, asks how long the keys of all clients have left, and
// compares the answers and its own time with the true time of the simulation.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "node/simulation/world/failure.h"
#include "node/simulation/world/rng.h"
#include "services/kv/clock_keeper.h"
#include "statemachine/client.h"

namespace annulus::sim {

/// What all such clients of a run share.
struct ExpiryLedger {
  /// An acknowledged key is due at some true time in this range.
  struct Key {
    std::string name;
    std::int64_t due_from_ms = 0;
    std::int64_t due_until_ms = 0;
  };

  Failure& failure;
  std::vector<Key> keys{};
  /// No key may ever expire early. While this is true, none may expire late either.
  bool expects_punctual_expiry = true;
  bool expects_right_calendar = true;
  /// Simulated time does not advance while no node runs, so true time is ahead of it by this much.
  Nanos downtime = 0;
  std::uint64_t names_used = 0;
  std::uint64_t keys_checked = 0;
  std::uint64_t offsets_stored = 0;
};

class ExpiryClient final : public dataplane::Stage, private statemachine::CompletionSink {
 public:
  /// Errors up to this size may come from round trips and from the precision of the clocks.
  static constexpr std::int64_t kSlackMs = 400;

  ExpiryClient(const statemachine::ClientOptions& options,
               const consensus::Configuration& configuration, dataplane::Transport& transport,
               const consensus::HostClock& host, ExpiryLedger& ledger, Rng rng);

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "expiry_client"; }

  /// An idle client sends only what its ClockKeeper asks for.
  void set_busy(bool is_busy) { is_busy_ = is_busy; }
  bool is_settled() const { return keeper_.is_settled(); }
  const consensus::ClusterClock& clock() const { return clock_; }

 private:
  enum Tag : std::uint8_t { kKeeper, kTick, kPut, kCheck };

  struct Pending {
    ExpiryLedger::Key key;
    std::int64_t sent_ms = 0;  // true time
  };

  void on_completions(std::span<const statemachine::Completion> completions, Nanos now) override;
  bool submit(const statemachine::kv::KvRequest& request, Tag tag, Nanos now);
  void send_command(Nanos now);
  void check_expiry(const statemachine::Completion& completion, Nanos now);

  ExpiryLedger& ledger_;
  Rng rng_;
  statemachine::Client client_;
  statemachine::SessionHandle session_;
  consensus::ClusterClock clock_;
  statemachine::kv::ClockKeeper keeper_;
  bool is_busy_ = true;
  Nanos send_at_ = 0;
  std::optional<Pending> pending_;
};

}  // namespace annulus::sim
