#include "services/redis/snapshots/frozen_segments.h"

namespace annulus::statemachine::kv::redis {

std::vector<FrozenSegments::Reference> FrozenSegments::freeze(std::uint32_t key_class) {
  std::vector<Reference> versions;
  const std::scoped_lock lock(mutex_);
  for (const SegmentId id : store_.segments_of(key_class)) {
    std::weak_ptr<Version>& known = unchanged_[id];
    Reference& version = versions.emplace_back(known.lock());
    if (version != nullptr) continue;
    known = version = std::make_shared<Version>();
    version->id = id;
    store_.set_frozen(id, true);
  }
  return versions;
}

SegmentId FrozenSegments::install(Reference version, SegmentStore& target) {
  std::unique_lock reading(version->mutex);
  const std::optional<SegmentId> id =
      target.install(version->copy.empty() ? store_.bytes(version->id) : version->copy);
  CHECK(id);
  reading.unlock();
  // This lock orders the read before the change of a worker that finds the version gone.
  const std::scoped_lock lock(mutex_);
  version.reset();
  return *id;
}

void FrozenSegments::preserve(SegmentId id) {
  std::unique_lock lock(mutex_);
  const auto known = unchanged_.extract(id);
  const Reference version = known ? known.mapped().lock() : nullptr;
  lock.unlock();
  if (version != nullptr) {
    const std::scoped_lock copying(version->mutex);
    const std::span<const std::byte> bytes = store_.bytes(id);
    version->copy.assign(bytes.begin(), bytes.end());
  }
  store_.set_frozen(id, false);
}

}  // namespace annulus::statemachine::kv::redis
