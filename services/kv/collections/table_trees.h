// The trees of all key classes of a table, and the garbage that deleted keys leave in them.
//
// Garbage does not count towards the memory limit, because replicas free it at different times. The
// following rules still keep live items and garbage together near that limit, and none of them
// takes more than one step for each deleted key, plus work in proportion to what is written:
//
//  - A command that adds weight frees twice as much garbage, in the classes that it may touch.
//  - The engine takes the garbage off the room that lets workers run in parallel. When that room is
//    used up, one worker executes alone, and so it may touch every class.
//  - Each advance of the clock frees one step on each worker. Proxies send more ticks for as long
//    as garbage is left (proxy/cluster/garbage_collector.h).
//  - A class that is being loaded frees its garbage between the parts of its tail.
#pragma once

#include <atomic>
#include <bitset>
#include <cstdint>
#include <vector>

#include "services/kv/collections/class_trees.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine::kv {

using ClassSet = std::bitset<kKeyClasses>;

/// A call touches only the classes that it names, so several owners may make calls at a time.
class TableTrees {
 public:
  explicit TableTrees(KvSegmentStore& segments);
  TableTrees(const TableTrees&) = delete;
  TableTrees& operator=(const TableTrees&) = delete;

  ClassTrees& operator[](std::uint32_t key_class) { return classes_[key_class]; }
  const ClassTrees& operator[](std::uint32_t key_class) const { return classes_[key_class]; }

  /// The sum over all classes. It is exact for those of the caller, and may be stale for others.
  std::int64_t garbage_weight() const { return garbage_weight_.load(std::memory_order_relaxed); }
  /// Frees one step of garbage in all of `classes` together.
  void collect(const KeyClasses& classes);
  /// Frees garbage in `classes` for a write that added `weight`. Returns how much is paid for.
  std::int64_t reclaim(const ClassSet& classes, std::int64_t weight);

 private:
  SegmentTable<std::uint32_t> live_page_bytes_;
  std::vector<ClassTrees> classes_;
  /// All owners add to it. It guards no other memory, so it needs no ordering.
  alignas(64) std::atomic<std::int64_t> garbage_weight_{0};
};

}  // namespace annulus::statemachine::kv
