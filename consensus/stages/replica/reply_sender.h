// Sends what a replica's workers produce: replies, hints for waiting clients, and proposals. It
// holds replies back while the replica may not answer, and serves the chunks of long ones. The
// replica's network stage owns it.
#pragma once

#include "consensus/learner/hint_sender.h"
#include "consensus/learner/offered_replies.h"
#include "consensus/stages/replica/replica_checks.h"
#include "consensus/stages/replica/replica_context.h"

namespace annulus::consensus {

class ReplySender {
 public:
  /// Both arguments outlive it.
  ReplySender(ReplicaContext& context, const ReplicaChecks& checks)
      : context_(context), checks_(checks) {}

  /// Lets the workers answer the clients of their own process directly, or stops that.
  void allow_local_replies(bool is_allowed);
  /// Returns how many frames it has taken from the workers.
  std::uint32_t send_replies(Nanos now, std::uint32_t budget);
  /// Sends the oldest value that the replica itself wants ordered. It must not be client-server.
  void send_proposal();
  void on_listen(const Received& in, Nanos now);
  void on_reply_pull(const Received& in, Nanos now);
  void on_busy_ask(const Received& in, Nanos now);
  /// Each drops what no client wants any more, and returns when to be called again.
  Nanos expire_offers(Nanos now) { return offered_.expire(now); }
  Nanos expire_listeners(Nanos now) { return hints_.tick(now); }
  void add_counters(dataplane::Registry& registry, const std::string& node) {
    registry.add(node, "hints", hints_.counters());
  }

 private:
  void take_notice(ReplyFrame& notice, Nanos now);
  void send_hints(Nanos now);

  ReplicaContext& context_;
  const ReplicaChecks& checks_;
  OfferedReplies offered_;
  HintSender hints_{context_.rings.replies.hints()};
};

}  // namespace annulus::consensus
