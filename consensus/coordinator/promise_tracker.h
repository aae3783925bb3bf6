// Collects the promises of one Phase 1, and for each instance the value that was accepted at the
// highest ballot. Phase1 owns it, and the coordinator proposes these values again.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <vector>

#include "consensus/acceptor/log.h"
#include "consensus/ring.h"
#include "consensus/wire/assembly.h"

namespace annulus::consensus {

class PromiseTracker {
 public:
  struct Recovered {
    Instance instance{};
    Ballot ballot{};
    Assembly assembly;
    std::uint32_t holder = 0;  // an acceptor that reported this value
    AcceptorSet listed{};      // all acceptors that reported an accept for the instance
  };

  explicit PromiseTracker(const Configuration& configuration) : configuration_(configuration) {}

  void reset();
  /// Notes that the acceptor `holder` has accepted `value`.
  void merge(Instance instance, Ballot ballot, const Value& value, std::uint32_t holder);
  /// Merges one part of an acceptor's answer. Returns whether the answer is now complete.
  bool add_part(std::uint32_t acceptor, const Phase1B& part);
  void add_promise(std::uint32_t acceptor) { promised_ = promised_ | just(acceptor); }
  /// The acceptor's log is damaged, and may have lost accepts in `range`.
  void set_unknown(std::uint32_t acceptor, InstanceRange range) { unknown_[acceptor] = range; }

  bool has_promised(std::uint32_t acceptor) const { return contains(promised_, acceptor); }
  bool has_unknown(std::uint32_t acceptor) const { return !unknown_[acceptor].empty(); }
  bool has_majority() const;
  /// Whether no damaged log can hide a decision from `from` on.
  bool accepts_known(Instance from) const;

  /// The entry that `instance` maps to. It belongs to another instance if nobody reported this one.
  Recovered& at(Instance instance) { return recovered_[raw(instance) % kUndecidedMax]; }
  /// One past the last instance to propose again.
  Instance below() const { return below_; }
  void extend_to(Instance below) { below_ = std::max(below_, below); }

 private:
  struct Parts {
    std::uint64_t answer = 0;
    std::uint64_t seen = 0;
  };

  bool enough_know(Instance instance) const;

  const Configuration& configuration_;
  AcceptorSet promised_{};
  std::array<Parts, kAcceptorsMax> parts_{};
  std::array<InstanceRange, kAcceptorsMax> unknown_{};
  std::vector<Recovered> recovered_ = std::vector<Recovered>(kUndecidedMax);
  Instance below_ = kFirstInstance;
};

}  // namespace annulus::consensus
