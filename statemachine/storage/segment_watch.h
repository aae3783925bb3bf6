// Finds changes of segments that were not announced by SegmentStore::before_change(). It keeps all
// segments of a store protected, and a snapshot of each. storage_fault() uses it, on one thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <string>
#include <vector>

#include "statemachine/owned_service.h"

namespace annulus::statemachine {

class SegmentWatch {
 public:
  /// `segments` outlives the watch.
  SegmentWatch(SegmentStore& segments, std::uint32_t key_classes);
  SegmentWatch(const SegmentWatch&) = delete;
  SegmentWatch& operator=(const SegmentWatch&) = delete;
  ~SegmentWatch();

  /// Call this after a step that was allowed to touch `classes`. An error says what the step did
  /// wrong, as a sentence without its subject. Afterwards all segments are protected again.
  Status check(const KeyClasses& classes, bool may_write);

 private:
  /// Each class has its own copier, because cancel() concerns one class.
  class Copier final : public SegmentCopier {
   public:
    Copier(SegmentWatch& watch, std::uint32_t key_class) : watch_(watch), key_class_(key_class) {}
    void copy_now(SegmentId id) override;
    void cancel() override;

   private:
    SegmentWatch& watch_;
    const std::uint32_t key_class_;
  };

  void compare(SegmentId id);
  Status protect_all();

  SegmentStore& segments_;
  std::deque<Copier> copiers_;                     // by class
  std::vector<std::vector<std::byte>> snapshots_;  // by segment id
  std::vector<std::uint32_t> announced_;           // the classes with changes since check()
  Status fault_;
};

}  // namespace annulus::statemachine
