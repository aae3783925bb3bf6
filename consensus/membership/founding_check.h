// Decides whether an acceptor without any votes may follow --bootstrap. It cannot know by itself
// whether it is new or has lost its votes (protocol.md T5), so it asks the other acceptors.
// Pure; a FoundingCheckNode owns it.
#pragma once

#include <cstdint>

#include "consensus/ring.h"
#include "consensus/wire/check_messages.h"
#include "dataplane/clock.h"

namespace annulus::consensus {

struct FoundingCheckOptions {
  bool has_log = true;
  /// How many acceptors may answer, this one and those that have joined later included.
  std::uint32_t acceptors_listed = 0;
};

/// With logs on disk, any accepted value shows that the cluster exists. In memory, the other nodes
/// have been running since they last heard this acceptor, so they remember whether it took part.
class FoundingCheck {
 public:
  enum class Verdict : std::uint8_t {
    kPending,   // Nodes that are running may still answer.
    kNoQuorum,  // Too few acceptors have answered. The check goes on.
    kFound,     // The acceptor may vote under the id in the configuration file.
    kJoin,      // The acceptor must be admitted as a new member.
  };
  /// What the other initial members have answered to this acceptor's greetings.
  struct Greetings {
    bool is_remembered = false;
    std::uint32_t acceptors = 0;
    std::uint32_t members = 0;  // acceptors and replicas
  };

  /// `initial_members` outlives it.
  FoundingCheck(const FoundingCheckOptions& options, const Configuration& initial_members,
                Nanos now)
      : options_(options), members_(initial_members), begun_at_(now) {}

  /// `config_epoch` is that of the frame.
  void on_answer(NodeId sender, std::uint32_t config_epoch, const HistoryAnswer& answer);
  /// Some node has data of this cluster.
  void on_data() { has_heard_of_data_ = true; }
  /// They count only without a log.
  void on_greetings(const Greetings& greetings) { greetings_ = greetings; }
  void tick(Nanos now) { verdict_ = judge(now); }

  Verdict verdict() const { return verdict_; }

 private:
  Verdict judge(Nanos now);

  const FoundingCheckOptions options_;
  const Configuration& members_;
  const Nanos begun_at_;
  Nanos quorum_at_ = kNever;
  Greetings greetings_;
  AcceptorSet empty_logs_{};      // of the other initial acceptors
  bool has_met_history_ = false;  // in the log of an acceptor, which can admit this one
  bool has_heard_of_data_ = false;
  Verdict verdict_ = Verdict::kPending;
};

}  // namespace annulus::consensus
