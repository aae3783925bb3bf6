#include "statemachine/segment.h"

#include <sys/mman.h>

#include <algorithm>
#include <cstring>
#include <new>
#include <string>

#include "dataplane/background/memory_releaser.h"
#include "dataplane/background/touch_ahead.h"
#include "dataplane/lock_free/index_stack.h"
#include "dataplane/mapping.h"
#include "dataplane/pages.h"
#include "statemachine/batch.h"
#include "statemachine/storage/class_members.h"
#include "statemachine/storage/copy_timer.h"

namespace annulus::statemachine {

namespace {

constexpr std::size_t kHugePageBytes = dataplane::PageToucher::kBytes;

/// It lies at the start of a store's mapping, which keeps it out of the public header.
dataplane::ReleasableBlocks& releasable_in(std::byte* mapping) {
  return *std::launder(reinterpret_cast<dataplane::ReleasableBlocks*>(mapping));
}

}  // namespace

SegmentStore::SegmentStore(std::uint8_t service, std::uint32_t segment_bytes,
                           std::uint32_t count_max, std::uint32_t gap_bytes)
    : service_(service),
      segment_bytes_(segment_bytes),
      stride_(segment_bytes + gap_bytes),
      live_(count_max),
      classes_(count_max),
      members_(std::make_unique<ClassMembers>(count_max)),
      guards_(count_max),
      copiers_(count_max),
      freed_(std::make_unique<dataplane::IndexStack>(count_max)) {
  CHECK(segment_bytes % 4096 == 0 && gap_bytes % 4096 == 0 && segment_bytes > 0 && count_max > 0);
  // One huge page more than needed, so that the first segment can start on a huge page. At
  // least one small page remains in front of it.
  mapped_bytes_ = std::size_t{stride_} * count_max + kHugePageBytes;
  mapped_ = dataplane::map_memory(mapped_bytes_);
  const auto address = reinterpret_cast<std::uintptr_t>(mapped_);
  base_ = mapped_ + ((address + kHugePageBytes) / kHugePageBytes * kHugePageBytes - address);
  dataplane::prefer_huge_pages({base_, mapped_bytes_ - kHugePageBytes});
  new (mapped_) dataplane::ReleasableBlocks(base_, stride_, count_max);
}

SegmentStore::~SegmentStore() {
  std::destroy_at(&releasable_in(mapped_));
  munmap(mapped_, mapped_bytes_);
}

std::optional<SegmentId> SegmentStore::take() {
  std::optional<std::uint32_t> id = freed_->pop();
  if (id) {
    releasable_in(mapped_).mark_used(*id);
    // The engine takes a segment for every long command, and writes only its `used_bytes`. They are
    // 0 if the memory was released, which may have cleared only a part of the segment.
    const std::uint32_t used = header(SegmentId{*id}).used_bytes;
    const bool is_rest_zero = service_ == kSystemService && used != 0;
    CHECK(!is_rest_zero || used <= segment_bytes_);
    std::memset(at(SegmentId{*id}), 0, is_rest_zero ? used : segment_bytes_);
  } else {
    std::uint32_t next = next_.load(std::memory_order_relaxed);
    do {
      if (next == live_.size()) return std::nullopt;
    } while (!next_.compare_exchange_weak(next, next + 1, std::memory_order_relaxed));
    id = next;
    const std::size_t from = std::size_t{next} * stride_;
    dataplane::touch_ahead({base_, std::size_t{live_.size()} * stride_}, from, from + stride_);
  }
  live_[*id] = 1;
  count_.fetch_add(1, std::memory_order_relaxed);
  return SegmentId{*id};
}

std::optional<SegmentId> SegmentStore::create(std::uint32_t key_class) {
  const std::optional<SegmentId> id = take();
  if (!id) return id;
  SegmentHeader& fresh = header(*id);
  fresh.magic = kSegmentMagic;
  fresh.version = kSegmentVersion;
  fresh.service = service_;
  fresh.key_class = key_class;
  add_to_class(*id, key_class);
  fresh.used_bytes = static_cast<std::uint32_t>(sizeof(SegmentHeader));
  return id;
}

void SegmentStore::reassign(SegmentId id, std::uint32_t key_class) {
  before_change(id);
  header(id).key_class = key_class;
  members_->remove(this->key_class(id), static_cast<std::uint32_t>(id));
  add_to_class(id, key_class);
}

void SegmentStore::add_to_class(SegmentId id, std::uint32_t key_class) {
  classes_[static_cast<std::uint32_t>(id)].store(key_class, std::memory_order_relaxed);
  members_->add(key_class, static_cast<std::uint32_t>(id));
}

std::vector<SegmentId> SegmentStore::segments_of(std::uint32_t key_class) const {
  std::vector<SegmentId> found;
  members_->for_each_in_bucket(key_class, id_end(), [&](std::uint32_t id) {
    if (this->key_class(SegmentId{id}) == key_class) found.push_back(SegmentId{id});
  });
  return found;
}

/// Nobody else changes the guards of a segment that is not protected.
SegmentStore::Protection SegmentStore::protect(SegmentId id, SegmentCopier& copier) {
  const auto index = static_cast<std::uint32_t>(id);
  copiers_[index] = &copier;
  const auto guards = static_cast<std::uint8_t>((guards_of(id) + kGenerationStep) | kProtected);
  guards_[index].exchange(guards, std::memory_order_relaxed);
  return {id, static_cast<std::uint8_t>(guards & ~kFrozen)};
}

bool SegmentStore::lasts(const Protection& protection) const {
  return (guards_of(protection.id) & ~kFrozen) == protection.generation;
}

bool SegmentStore::end(const Protection& protection) {
  std::atomic<std::uint8_t>& guards = guards_[static_cast<std::uint32_t>(protection.id)];
  for (std::uint8_t seen = guards_of(protection.id); (seen & ~kFrozen) == protection.generation;) {
    const auto ended = static_cast<std::uint8_t>(seen & ~kProtected);
    if (guards.compare_exchange_weak(seen, ended, std::memory_order_acq_rel)) return true;
  }
  return false;
}

void SegmentStore::unprotect(SegmentId id) {
  end({id, static_cast<std::uint8_t>(guards_of(id) & ~kFrozen)});
}

void SegmentStore::set_frozen(SegmentId id, bool is_frozen) {
  // A copier may end the protection at any time. This bit publishes nothing.
  std::atomic<std::uint8_t>& guards = guards_[static_cast<std::uint32_t>(id)];
  is_frozen ? guards.fetch_or(kFrozen, std::memory_order_relaxed)
            : guards.fetch_and(static_cast<std::uint8_t>(~kFrozen), std::memory_order_relaxed);
}

void SegmentStore::copy_before_change(SegmentId id) {
  const auto index = static_cast<std::uint32_t>(id);
  if (is_protected(id)) time_copy([&] { copiers_[index]->copy_now(id); });
  if ((guards_[index].load(std::memory_order_relaxed) & kFrozen) != 0 && preserver_ != nullptr) {
    preserver_->preserve(id);
  }
}

void SegmentStore::before_class_emptied(std::uint32_t key_class) {
  for (const SegmentId id : segments_of(key_class)) {
    if (is_protected(id)) copiers_[static_cast<std::uint32_t>(id)]->cancel();
  }
}

void SegmentStore::destroy(SegmentId id) {
  CHECK(live(id));
  before_change(id);
  const auto index = static_cast<std::uint32_t>(id);
  members_->remove(key_class(id), index);
  live_[index] = 0;
  count_.fetch_sub(1, std::memory_order_relaxed);
  releasable_in(mapped_).mark_free(index);
  freed_->push(index);
}

Status SegmentStore::verify(std::span<const std::byte> bytes) const {
  if (bytes.size() < sizeof(SegmentHeader) || bytes.size() > segment_bytes_) {
    return Error{"a segment of " + std::to_string(bytes.size()) + " bytes; this service's have " +
                 std::to_string(sizeof(SegmentHeader)) + " to " + std::to_string(segment_bytes_)};
  }
  const auto& head = *reinterpret_cast<const SegmentHeader*>(bytes.data());
  if (head.magic != kSegmentMagic) return Error{"not a segment: wrong magic number"};
  if (head.version != kSegmentVersion) {
    return Error{"segment layout version " + std::to_string(head.version) +
                 "; this program reads " + std::to_string(kSegmentVersion)};
  }
  if (head.service != service_ || head.reserved != 0) {
    return Error{"segment of service " + std::to_string(head.service) + ", wanted service " +
                 std::to_string(service_)};
  }
  if (head.used_bytes != bytes.size()) {
    return Error{"segment header says " + std::to_string(head.used_bytes) + " bytes used, got " +
                 std::to_string(bytes.size())};
  }
  return {};
}

std::optional<SegmentId> SegmentStore::install(std::span<const std::byte> bytes) {
  CHECK(bytes.size() <= segment_bytes_);
  const std::optional<SegmentId> id = take();
  if (!id) return id;
  std::memcpy(at(*id), bytes.data(), bytes.size());
  add_to_class(*id, header(*id).key_class);
  return id;
}

void SegmentStore::clear() {
  for (std::uint32_t id = 0; id < id_end(); ++id) {
    if (live_[id] != 0) destroy(SegmentId{id});
  }
}

}  // namespace annulus::statemachine
