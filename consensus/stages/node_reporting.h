// What both network stages report: counters, gauges, errors and their memory plans.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "consensus/order_figures.h"
#include "dataplane/clock.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

enum class NodeCounter : std::uint8_t {
  kRedirects,          // submits answered with the coordinator's name
  kDropNoCoordinator,  // submits to an acceptor that knows of no coordinator
  kDropNotForUs,       // a valid message that this kind of node does not handle
  kDropUnknownPeer,    // a sender that the configuration does not list
  kDropNoMember,       // received while without a place among the members
  kDropOtherEpoch,     // of Phase 1 or 2, from a node of another configuration
  kDropUnsettled,      // asked to vote before it knew all that was decided earlier
  kConfigurations,     // adopted
  kJoinsAsked,         // to be admitted
  kJoinsSeen,          // of others
  kChangesRefused,     // asked for, and not allowed
  kRepliesSent,
  kQueriesReceived,
  kDropQueryNoMemory,
  kProposalsSent,
  kDropProposal,           // no coordinator is known to send it to
  kDropQueryWithoutState,  // the replica is fetching its state
  kUpkeepCycles,      // of elections, heartbeats and repair: timers, and messages that serve these
  kDropOtherHistory,  // from an acceptor whose order differs from this node's
  kDropUnconfirmedReply,  // of a replica that was still checking its history
  kCount,
};

/// Counts the cycles of a scope as upkeep if `enabled`. Otherwise it does not even read the clock.
class UpkeepTimer {
 public:
  UpkeepTimer(bool enabled, dataplane::Counters<NodeCounter>& counters)
      : counters_(counters), enabled_(enabled), begun_(enabled ? dataplane::cycles_now() : 0) {}
  UpkeepTimer(const UpkeepTimer&) = delete;
  UpkeepTimer& operator=(const UpkeepTimer&) = delete;
  ~UpkeepTimer() {
    if (!enabled_) return;
    const std::uint64_t now = dataplane::cycles_now();
    if (now > begun_) counters_[NodeCounter::kUpkeepCycles].add(now - begun_);
  }

 private:
  dataplane::Counters<NodeCounter>& counters_;
  const bool enabled_;
  const std::uint64_t begun_;
};

/// Takes a sentence that tells the operator what is wrong with the node and what to do. It is
/// called on the node's core, once for each finding, and may be empty.
using ReportError = std::function<void(const std::string& text)>;

inline std::string memory_plan_line(const char* what, std::uint64_t count, std::uint64_t each) {
  return std::string("  ") + what + ": " + std::to_string(count) + " x " + std::to_string(each) +
         " B = " + std::to_string(count * each / 1024) + " KiB\n";
}

}  // namespace annulus::consensus
