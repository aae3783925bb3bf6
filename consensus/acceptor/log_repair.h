// Tracks what an acceptor's log has lost to damage, and fetches it from the other acceptors.
//
// It follows "Protocol-Aware Recovery for Consensus-Based Storage" (FAST'18). A damaged record
// below the log's tail is an acknowledged accept that may have completed a majority. To report
// "nothing accepted" there, or to cut the log off before it, could undo a decision. Therefore:
// - A lost value that is chosen is fetched and logged again. Until then it is neither served nor
//   reported as empty. An older accept of that instance is not trusted, because the lost record may
//   have replaced it. The exception is an accept that was known to be chosen before the lost record
//   was written, since every later ballot has the same value.
// - For other instances, the answer to Phase 1 names the range in which accepts may be missing. The
//   coordinator waits for a majority that knows each of them. The acceptor still accepts there: its
//   promise is stored apart from the records, so a new accept supersedes the one that was lost.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <optional>
#include <vector>

#include "consensus/acceptor/acceptor_types.h"
#include "consensus/effects.h"
#include "consensus/ring.h"
#include "consensus/wire/assembly.h"

namespace annulus::consensus {

class LogRepair {
 public:
  struct Fetch {
    Instance instance{};  // 0 if the entry is free
    Assembly assembly;
    Nanos pull_at = 0;
    std::uint32_t pulls = 0;
  };

  LogRepair(const Configuration& configuration, AcceptorCounters& counters)
      : configuration_(configuration), counters_(counters) {}

  /// Returns the range of recent losses, if any, whose outcome the acceptor has to learn again.
  std::optional<InstanceRange> restore(const RecoveredAcceptor& recovered);
  /// Notes a chosen value that could not be read. Returns false if it is known or one too many.
  bool add(Instance instance);
  void forget_below(Instance trimmed_below);
  /// Pulls a few lost values at a time. Returns when to be called again.
  Nanos tick(std::uint32_t self, Ballot promised, Nanos now, Effects& effects);
  /// The fetch of `instance`, or null. The caller clears it once it has logged the value.
  Fetch* find(Instance instance);

  bool has_queued() const { return !queued_.empty(); }
  /// Whether this chosen value is lost and has not been fetched yet.
  bool lost(Instance instance) const;
  /// The open instances for which the log may have lost an accept.
  InstanceRange unknown(Instance chosen_below) const {
    const InstanceRange open{std::max(unknown_.from, chosen_below), unknown_.below};
    return open.empty() ? InstanceRange{} : open;
  }

 private:
  const Configuration& configuration_;
  AcceptorCounters& counters_;
  InstanceRange unknown_;
  std::array<Fetch, 16> fetches_;
  std::vector<Instance> queued_;  // lost, and not being fetched yet
};

}  // namespace annulus::consensus
