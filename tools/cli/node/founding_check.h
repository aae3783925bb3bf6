// Decides whether an acceptor without any votes may follow --bootstrap. It cannot know by itself
// whether it is new or has lost its votes (protocol.md T5), so it asks the other acceptors.
// NodeRunner polls this in place of the acceptor's stage, so the acceptor cannot vote meanwhile.
#pragma once

#include <cstdint>
#include <set>

#include "consensus/wire/port.h"
#include "tools/cli/node/node_start.h"

namespace annulus::tools {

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

  /// Nothing else may use the context's transport while this exists.
  explicit FoundingCheck(NodeContext& context);

  /// Never waits. Call it every few milliseconds.
  Verdict poll();

 private:
  void ask(Nanos now);
  void take(const consensus::Received& in, Nanos now);
  void note_data_at(const dataplane::Endpoint& address);
  Verdict judge(Nanos now);

  NodeContext& context_;
  const bool has_log_;
  consensus::Port port_;
  consensus::Effects effects_;
  dataplane::TscClock clock_;
  const Nanos begun_at_ = clock_.now();
  Nanos ask_at_ = 0;
  Nanos quorum_at_ = kNever;
  std::set<consensus::NodeId> empty_logs_;  // of the other initial acceptors
  bool has_met_history_ = false;            // in the log of an acceptor, which can admit this one
  bool has_heard_of_data_ = false;          // in a question of any node
};

}  // namespace annulus::tools
