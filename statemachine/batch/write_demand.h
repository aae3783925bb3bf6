// Finds out from a write's bytes whether groups of replicas must agree on admitting it, and how
// much memory it may take in each of them. Every group gets the same answer, wherever its borders
// are. Each core has its own finder.
#pragma once

#include <cstdint>
#include <map>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "statemachine/batch/router.h"
#include "statemachine/partition_layout.h"

namespace annulus::statemachine {

/// By how much a write may let one service grow in each of some partitions.
struct Charge {
  std::uint8_t service = 0;
  bool uses_headroom = false;
  consensus::PartitionMask partitions{};
  std::uint64_t bytes = 0;
};

/// Adds `more` to the charge for its service.
void add_charge(std::vector<Charge>& charges, const Charge& more);

struct WriteDemand {
  std::vector<Charge> charges;
  consensus::PartitionMask written{};
  /// No group executes it before the SharedCredit has admitted it.
  bool needs_credit = false;
  /// The growth, the work and the reply of each of its parts have a bound. Otherwise the charges
  /// are only estimates.
  bool is_bounded = true;
  /// It must take effect as a whole but may fail halfway, so only one group can execute its writes.
  bool needs_one_group = false;

  /// Whether it writes both in these partitions and in others.
  bool crosses(consensus::PartitionMask held) const {
    return intersects(held, written) && !contains(held, written);
  }
};

class DemandFinder {
 public:
  /// `router` has every service of the cluster, and `layout` outlives the finder.
  DemandFinder(Router router, const PartitionLayout& layout)
      : router_(std::move(router)), layout_(layout) {}

  /// All groups stop a named session at the same write, so each of its writes needs credit. The
  /// result is valid until the next call.
  const WriteDemand& find(const AtomicCommand& write, bool is_of_named_session);

 private:
  bool add_part(const AtomicCommand& part);

  Router router_;
  const PartitionLayout& layout_;
  WriteDemand demand_;
  /// By service, space and key: the size that has been charged for a CommandBound::extended_key.
  std::map<std::tuple<std::uint8_t, std::uint8_t, std::string_view>, std::uint64_t> sizes_;
};

}  // namespace annulus::statemachine
