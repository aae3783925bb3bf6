// The receivers of one link, and the rule that says which of them the link waits for.
//
// A link goes at the pace of its slowest active receiver. It leaves behind one that is silent,
// stuck or catching up, and a voter or a replica that may lag if it holds up the others for long,
// but never one that a majority needs. Such a receiver still gets what is sent, without repairs,
// and rejoins when it answers.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "dataplane/link/link_counters.h"
#include "dataplane/link/recipient.h"
#include "dataplane/transport.h"

namespace annulus::dataplane::links {

class ReceiverSet {
 public:
  struct Member {
    Endpoint endpoint;
    bool votes = false;
    Recipient recipient;
    bool may_lag = false;
    bool is_behind = false;
    bool active = true;
    bool blocks = false;     // Its window is closed, as of the last note_blocking().
    bool blamed = false;     // It blocks, while enough of the others are underused.
    Nanos delay_caused = 0;  // Rises while it is blamed, and falls otherwise.
    Nanos excluded_for = 0;  // How long it stayed out the last time that it was too slow.
    Nanos may_rejoin_at = 0;

    bool stuck() const { return recipient.stuck(10 * kMillisecond); }
    bool unresponsive() const { return recipient.silent() || stuck(); }
  };

  ReceiverSet(std::uint32_t packet_bytes, Counters<LinkCounter>& counters, bool may_sleep = false)
      : packet_bytes_(packet_bytes), may_sleep_(may_sleep), counters_(counters) {}

  /// Keeps the state of receivers that stay. New ones begin at `next_sequence`.
  void set(std::span<const ReceiverGroup::Receiver> receivers, std::uint32_t voters_needed,
           std::uint64_t next_sequence);

  std::span<Member> members() { return members_; }
  std::span<const Member> members() const { return members_; }
  Member* find(const Endpoint& endpoint);

  /// Leaves the member behind unless a majority needs it. Returns whether it did.
  bool try_leave_behind(Member& member);
  /// Does the same for a member that still answers, and keeps it from rejoining for a while.
  bool try_exclude(Member& member, Nanos now);
  /// Makes an inactive member that has answered active again, if it may. Returns whether it did.
  bool try_rejoin(Member& member, Nanos now);
  /// Accounts for the time since the last call, and leaves slow members behind. The caller has set
  /// `blocks` of every member. Returns whether a member was left behind.
  bool note_blocking(Nanos now);

  /// Whether an active member is silent or stuck. Such a member is one that a majority needs.
  bool waits_for_silent() const;

 private:
  std::uint32_t active_voters() const;

  const std::uint32_t packet_bytes_;
  const bool may_sleep_;
  Counters<LinkCounter>& counters_;
  std::vector<Member> members_;
  std::uint32_t voters_needed_ = 0;
  Nanos noted_at_ = 0;
};

}  // namespace annulus::dataplane::links
