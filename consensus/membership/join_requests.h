// The nodes that have lately asked an acceptor to be admitted. One that asks from an acceptor's
// address shows that this acceptor has lost its votes. Any other is a candidate, which an
// operator's change of members may name.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <optional>

#include "consensus/ring.h"
#include "consensus/wire/member_messages.h"
#include "consensus/wire/messages.h"

namespace annulus::consensus {

class JoinRequests {
 public:
  /// How often a node repeats its request.
  static constexpr Nanos kInterval = 5 * kMillisecond;

  void note_lost(const Endpoint& endpoint, Nanos now) {
    Request* place = nullptr;
    for (Request& each : lost_) {
      if (each.from == endpoint || (place == nullptr && !each.is_recent(kLostFor, now)))
        place = &each;
    }
    if (place != nullptr) *place = {endpoint, now};
  }
  bool is_lost(const Endpoint& endpoint, Nanos now) const {
    return std::ranges::any_of(lost_, [&](const Request& each) {
      return each.from == endpoint && each.is_recent(kLostFor, now);
    });
  }
  void forget_lost() { lost_ = {}; }
  /// The acceptor at this address speaks as a member again, so its disk has come back.
  void forget_lost(const Endpoint& endpoint) {
    for (Request& each : lost_) {
      if (each.from == endpoint) each = {};
    }
  }

  void note_candidate(const Endpoint& from, const Join& join, Nanos now) {
    Request* place = std::ranges::find(candidates_, from, &Request::from);
    if (place == candidates_.end())
      place = std::ranges::min_element(candidates_, {}, &Request::heard);
    *place = {from, now, join.incarnation, static_cast<JoinKind>(join.kind)};
  }
  /// The incarnation of the candidate at `endpoint`, if it still asks.
  std::optional<std::uint64_t> candidate(const Endpoint& endpoint, JoinKind kind, Nanos now) const {
    for (const Request& each : candidates_) {
      if (each.from == endpoint && each.kind == kind && each.is_recent(kCandidateFor, now))
        return each.incarnation;
    }
    return std::nullopt;
  }
  /// Forgets the candidates at the addresses of these members.
  void forget_candidates(const Configuration& members) {
    for (Request& each : candidates_) {
      const auto is_it = [&](const auto& member) { return member.endpoint == each.from; };
      if (std::ranges::any_of(members.acceptors, is_it) ||
          std::ranges::any_of(members.learners, is_it))
        each = {};
    }
  }

 private:
  static constexpr Nanos kLostFor = 2 * kSecond;
  /// A candidate that has not asked for this long is not admitted, because it is probably dead.
  static constexpr Nanos kCandidateFor = 100 * kInterval;

  struct Request {
    Endpoint from;
    Nanos heard = 0;
    std::uint64_t incarnation = 0;
    JoinKind kind{};
    bool is_recent(Nanos within, Nanos now) const { return heard != 0 && now - heard < within; }
  };

  std::array<Request, kAcceptorsMax> lost_{};
  std::array<Request, 8> candidates_{};
};

}  // namespace annulus::consensus
