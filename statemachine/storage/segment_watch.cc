#include "statemachine/storage/segment_watch.h"

#include <algorithm>
#include <cstring>

namespace annulus::statemachine {

SegmentWatch::SegmentWatch(SegmentStore& segments, std::uint32_t key_classes)
    : segments_(segments) {
  for (std::uint32_t c = 0; c < key_classes; ++c) copiers_.emplace_back(*this, c);
  fault_ = protect_all();
}

SegmentWatch::~SegmentWatch() {
  for (std::uint32_t i = 0; i < segments_.id_end(); ++i) segments_.unprotect(SegmentId{i});
}

void SegmentWatch::Copier::copy_now(SegmentId id) {
  watch_.compare(id);
  watch_.segments_.unprotect(id);
  watch_.announced_.push_back(key_class_);
}

void SegmentWatch::Copier::cancel() {
  for (const SegmentId id : watch_.segments_.segments_of(key_class_)) {
    if (watch_.segments_.is_protected(id)) copy_now(id);
  }
}

Status SegmentWatch::check(const KeyClasses& classes, bool may_write) {
  for (std::uint32_t i = 0; i < segments_.id_end(); ++i) {
    const SegmentId id{i};
    if (segments_.is_protected(id) && classes.has(segments_.key_class(id))) compare(id);
  }
  if (!fault_) return fault_;
  for (const std::uint32_t key_class : announced_) {
    const std::string changes = "changes key class " + std::to_string(key_class);
    if (!may_write) return Error{changes + ", but is supposed to only read"};
    if (!classes.has(key_class)) return Error{changes + ", which is outside its route or part"};
  }
  announced_.clear();
  return protect_all();
}

void SegmentWatch::compare(SegmentId id) {
  const std::vector<std::byte>& snapshot = snapshots_[static_cast<std::uint32_t>(id)];
  const std::byte* const now = segments_.at(id);
  // The snapshot includes used_bytes, so a segment that has grown differs too.
  if (!fault_ || std::memcmp(snapshot.data(), now, snapshot.size()) == 0) return;
  const auto offset = std::mismatch(snapshot.begin(), snapshot.end(), now).second - now;
  fault_ = Error{"changes byte " + std::to_string(offset) + " of a segment of key class " +
                 std::to_string(segments_.key_class(id)) +
                 " without calling SegmentStore::before_change() first, which would damage a "
                 "checkpoint that is under way"};
}

Status SegmentWatch::protect_all() {
  snapshots_.resize(segments_.id_end());
  for (std::uint32_t i = 0; i < segments_.id_end(); ++i) {
    const SegmentId id{i};
    if (!segments_.live(id) || segments_.is_protected(id)) continue;
    // A segment that is filed under key_classes() belongs to no class, so no image has it.
    if (segments_.key_class(id) == copiers_.size()) continue;
    const std::span<const std::byte> bytes = segments_.bytes(id);
    if (const Status valid = segments_.verify(bytes); !valid) {
      return Error{"leaves an invalid segment: " + valid.error().message};
    }
    if (segments_.key_class(id) > copiers_.size()) {
      return Error{"leaves a segment whose key class is above key_classes()"};
    }
    snapshots_[i].assign(bytes.begin(), bytes.end());
    segments_.protect(id, copiers_[segments_.key_class(id)]);
  }
  return {};
}

}  // namespace annulus::statemachine
