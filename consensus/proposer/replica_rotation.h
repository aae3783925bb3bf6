// The order in which a client asks replicas. Those on the client's own server take turns, because
// their replies do not cross the network. The others take turns while none of those is usable. Far
// ones come last, and get only a rare turn that measures their distance again. Pure.
#pragma once

#include <algorithm>
#include <array>
#include <bit>
#include <cstdint>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "consensus/proposer/replica_distances.h"
#include "consensus/ring.h"
#include "dataplane/transport.h"

namespace annulus::consensus {

class ReplicaRotation {
 public:
  /// In one of so many rounds, far replicas have their turn too. That stays below the p99.9.
  static constexpr std::uint32_t kRoundsPerFarTurn = 1'024;

  /// The client's server is the one with the address of `transport`. If that is null, no replica is
  /// preferred.
  explicit ReplicaRotation(const dataplane::Transport* transport)
      : address_(transport == nullptr ? std::nullopt
                                      : std::optional(transport->endpoint().address)) {}

  /// Replaces the replicas, which are indexes of the learners of `configuration`.
  void assign(std::vector<std::uint16_t> replicas, const Configuration& configuration) {
    replicas_ = std::move(replicas);
    const auto remote =
        std::stable_partition(replicas_.begin(), replicas_.end(), [&](std::uint16_t replica) {
          return configuration.learners[replica].endpoint.address == address_;
        });
    local_count_ = static_cast<std::size_t>(remote - replicas_.begin());
    turns_ = {};
  }

  std::span<const std::uint16_t> replicas() const { return replicas_; }
  /// The replica that a request of `sent_at` has named has answered it.
  void on_answer(std::uint16_t replica, Nanos sent_at, Nanos now) {
    distances_.record(replica, sent_at, now);
  }

  /// The next replica for which `is_usable(replica)` holds, if there is one. Each group of
  /// replicas, which `partitions` name, takes turns by itself.
  template <typename Predicate>
  std::optional<std::uint16_t> next(const Predicate& is_usable,
                                    PartitionMask partitions = kAllPartitions) {
    Turn& turn = turns_[std::countr_zero(raw(partitions)) % turns_.size()];
    const auto local = next_of(replicas().first(local_count_), turn.local, is_usable);
    if (local) return local;
    const std::span<const std::uint16_t> remote = replicas().subspan(local_count_);
    Nanos least = kNever;
    for (const std::uint16_t one : remote) {
      const Nanos distance = distances_.of(one);
      if (distance != 0 && distance < least && is_usable(one)) least = distance;
    }
    const Nanos limit = least == kNever ? kNever : ReplicaDistances::near_limit(least);
    const auto is_chosen = [&](std::uint16_t one) {
      return is_usable(one) &&
             (distances_.of(one) <= limit || ++passed_over_[one] % kRoundsPerFarTurn == 0);
    };
    return next_of(remote, turn.remote, is_chosen);
  }

 private:
  struct Turn {
    std::size_t local = 0;
    std::size_t remote = 0;
  };

  template <typename Predicate>
  static std::optional<std::uint16_t> next_of(std::span<const std::uint16_t> group,
                                              std::size_t& turn, const Predicate& is_usable) {
    for (std::size_t i = 0; i < group.size(); ++i) {
      turn = turn + 1 == group.size() ? 0 : turn + 1;
      if (is_usable(group[turn])) return group[turn];
    }
    return std::nullopt;
  }

  const std::optional<std::uint32_t> address_;
  std::vector<std::uint16_t> replicas_;  // The local ones come first.
  std::size_t local_count_ = 0;
  std::array<Turn, kPartitionsMax> turns_{};
  ReplicaDistances distances_;
  std::array<std::uint32_t, kLearnersMax> passed_over_{};
};

}  // namespace annulus::consensus
