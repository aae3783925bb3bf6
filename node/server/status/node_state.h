// What a node is doing, in the words of the column "state" of `cluster status`.
#pragma once

#include <cstddef>
#include <cstdint>
#include <iterator>

namespace annulus::tools {

enum class NodeState : std::uint8_t {
  kUnknown,
  // A node says one of these four about itself. The others are conclusions of make_report().
  kMember,
  kJoining,
  kRemoved,
  kMajorityLost,
  kSilent,
  kApart,  // It answers, but refuses to work with this process.
  kAwaitsAdmission,
  kNoMember,
  kMemberCatchingUp,
  kCoordinates,
  kStarting,
  kRecovers,
  kLeftBehind,
  kCatchesUp,
  kStalled,
  kExecutes,
  kWaits,
  kServes,
};

constexpr const char* kNodeStates[] = {"unknown",       "member",
                                       "joining",       "removed",
                                       "majority lost", "silent",
                                       "apart",         "waits to be admitted",
                                       "no member",     "member, catching up",
                                       "coordinates",   "is being started",
                                       "recovers",      "left behind",
                                       "catches up",    "stalled",
                                       "executes",      "waits",
                                       "serves"};
static_assert(std::size(kNodeStates) == static_cast<std::size_t>(NodeState::kServes) + 1);

inline const char* to_string(NodeState state) {
  return kNodeStates[static_cast<std::size_t>(state)];
}

}  // namespace annulus::tools
