// What the order guarantees. Spin asserts each of these in every state that it reaches (order.pml).
#pragma once

#include "tests/spec/order.h"
#include "tests/spec/reads.h"

namespace annulus::spec {

/// Agreement: no instance is decided with two values, and no acceptor takes another value than the
/// decided one for chosen.
template <typename Bounds>
bool values_agree(const Order<Bounds>& order) {
  for (const auto& acceptor : order.acceptors) {
    for (auto i = acceptor.log.trimmed_below; i < acceptor.log.chosen_below; ++i) {
      if (acceptor.log.slots[i].value != order.decisions[i].value) return false;
    }
  }
  return !order.has_decided_twice;
}

/// No acknowledged value is lost: unless the checkpoints have it, no majority that could take over
/// is without it. A damaged slot stops such a majority, because its acceptor knows of the damage.
template <typename Bounds>
bool no_value_is_lost(const Order<Bounds>& order) {
  using Number = Bounds::Number;
  for (Number epoch = 1; order.configurations[epoch].members != 0; ++epoch) {
    for (Number i = order.checkpointed_below; i < order.decided_below; ++i) {
      const auto lacks_it = [&](Number a) {
        const auto& log = order.acceptors[a].log;
        const bool is_damaged = log.slots[i].is_lost && i >= log.trimmed_below;
        return log.epoch == epoch && !order.bars(a) && !is_damaged &&
               log.slots[i].value != order.decisions[i].value;
      };
      const bool is_lost = order.count_members(epoch, lacks_it) >= order.majority(epoch);
      if (is_lost && !order.is_past(epoch, i)) return false;
    }
  }
  return true;
}

/// Reads are linearizable: a read sees every value that was decided when it arrived. That includes
/// all that an earlier read has seen, because a replica shows only decided values.
template <typename Bounds>
bool read_is_linearizable(const Order<Bounds>& order, const Read<Bounds>& read) {
  return !read.has_arrived || read.index(order) >= read.acknowledged_below;
}

/// No acceptor holds another value above the ballot that decided an instance, although ballots of
/// different configurations are chosen independently. A later Phase 1 would prefer such a value, so
/// this finds a loss of agreement with one ballot less than values_agree() needs.
template <typename Bounds>
bool decisions_rank_highest(const Order<Bounds>& order) {
  for (const auto& acceptor : order.acceptors) {
    for (typename Bounds::Number i = 0; i < order.decided_below; ++i) {
      const auto& slot = acceptor.log.slots[i];
      const auto& decision = order.decisions[i];
      if (slot.ballot > decision.ballot && slot.value != decision.value) return false;
    }
  }
  return true;
}

}  // namespace annulus::spec
