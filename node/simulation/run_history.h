// What the clients of one simulated run sent and received, and the order in which the cluster
// decided their writes. It derives that order from the decided values, without the engine's help.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "consensus/learner/delivery.h"
#include "statemachine/service_harness.h"

namespace annulus::tools {

constexpr std::uint8_t kSimulatedService = 1;

struct RecordedCall {
  std::string body;
  bool is_read = false;
  /// The call takes effect after at least `earliest` and at most `latest` writes of the order.
  std::size_t earliest = 0;
  std::size_t latest = 0;
  bool is_ordered = false;
  std::optional<statemachine::Answer> answer = {};
};

class RunHistory {
 public:
  /// The tag for the next call of on_submitted().
  std::uint64_t next_tag() const { return calls_.size(); }
  /// `client` is the epoch of a client, which must have only one session.
  void on_submitted(std::uint64_t client, std::string body, bool is_read);
  void on_answered(std::uint64_t tag, statemachine::Answer answer);
  /// Takes what any replica's learner passes to its engine.
  void on_delivery(const consensus::Delivery& delivery);

  const std::deque<RecordedCall>& calls() const { return calls_; }
  std::span<const RecordedCall* const> order() const { return order_; }
  consensus::Instance decided_last() const { return decided_last_; }
  /// Whether a replica may still hold the effects of a value that is not decided.
  bool has_undecided() const { return proposed_last_ > decided_last_; }

 private:
  struct ClientWrites {
    std::vector<RecordedCall*> sent;
    std::uint64_t ordered = 0;
  };

  void on_decided(std::uint64_t client, const statemachine::Command& command);

  std::deque<RecordedCall> calls_;
  std::vector<const RecordedCall*> order_;
  std::map<std::uint64_t, ClientWrites> writes_by_client_;
  std::size_t observed_ = 0;  // Clients know of this many writes, so later reads must see them.
  consensus::Instance decided_last_{};
  consensus::Instance proposed_last_{};
  std::vector<statemachine::Command> parsed_{statemachine::kCommandsPerBatchMax};
};

}  // namespace annulus::tools
