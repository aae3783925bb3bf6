// Keeps segments readable as they were at one moment, while the workers go on changing them. A
// segment is copied just before its first change, and only if a snapshot still refers to it.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <vector>

#include "statemachine/segment.h"

namespace annulus::statemachine::kv::redis {

class FrozenSegments final : private SegmentPreserver {
 public:
  struct Version {
    SegmentId id{};
    std::mutex mutex;
    std::vector<std::byte> copy;  // It is empty while the segment is unchanged.
  };
  /// Snapshots share a version if the segment has not changed between them.
  using Reference = std::shared_ptr<Version>;

  explicit FrozenSegments(SegmentStore& store) : store_(store) { store_.set_preserver(this); }
  FrozenSegments(const FrozenSegments&) = delete;
  FrozenSegments& operator=(const FrozenSegments&) = delete;
  ~FrozenSegments() { store_.set_preserver(nullptr); }

  /// No worker may change the class during this call.
  std::vector<Reference> freeze(std::uint32_t key_class);
  /// Installs a version in a store that has room for it. Any thread may call this.
  SegmentId install(Reference version, SegmentStore& target);

 private:
  void preserve(SegmentId id) override;

  SegmentStore& store_;
  std::mutex mutex_;
  std::map<SegmentId, std::weak_ptr<Version>> unchanged_;
};

}  // namespace annulus::statemachine::kv::redis
