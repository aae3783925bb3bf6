// The drops that a healthy cluster has too, and why. `annulus top` sums them up by reason, so that
// the other drops stand out.
#pragma once

#include <algorithm>
#include <string_view>

#include "node/server/health/figures.h"

namespace annulus::tools {

/// Returns null for a drop that a healthy cluster does not have.
inline const char* usual_reason_of_drop(const FigureKey& key) {
  constexpr const char* kUnknownPeer = "The peer was starting, down, or not yet known";
  constexpr const char* kElection = "The coordinator or the members were changing";
  constexpr const char* kStarting = "The replica was starting";
  constexpr const char* kLate = "A vote or a reply was no longer needed";
  constexpr const char* kOthers = "The packet was meant for another host or protocol";
  constexpr std::pair<std::string_view, const char*> kReasons[] = {
      {"tx_drop_no_route", kUnknownPeer},
      {"drop_stale", kUnknownPeer},
      {"drop_over_budget", kUnknownPeer},
      {"drop_no_coordinator", kElection},
      {"drop_other_epoch", kElection},
      {"drop_pre_vote", kElection},
      {"drop_proposal", kElection},
      {"drop_stale_ballot", kElection},
      {"drop_ack_stale", kElection},
      {"drop_stale_vote", kLate},
      {"drop_late_grant", kLate},
      {"reply_drop_unknown", kLate},
      {"drop_own_frame", kOthers},
      {"rx_drop_not_ours", kOthers},
      {"icmp_drop_other", kOthers},
      {"igmp_drop_other", kOthers},
      {"drop_unconfirmed_reply", kStarting},
      {"drop_query_without_state", kStarting},
  };
  const auto* const found =
      std::ranges::find(kReasons, key.name, [](const auto& each) { return each.first; });
  return found == std::end(kReasons) ? nullptr : found->second;
}

/// A DPDK port counts such a packet as `rx_drop_not_ours` too.
inline bool is_detail_of_usual_drop(const FigureKey& key) {
  return key.stage == "packet" && key.name != "rx_drop_foreign_vlan" &&
         (key.name.starts_with("rx_drop_foreign_") || key.name == "rx_drop_own_frame");
}

}  // namespace annulus::tools
