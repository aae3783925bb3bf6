#include "statemachine/storage/state_image.h"

#include <algorithm>
#include <cstring>
#include <string>
#include <utility>

#include "dataplane/defect.h"
#include "dataplane/hash.h"

namespace annulus::statemachine {

std::uint64_t hash_of(const ImageSegment& head, std::uint64_t before) {
  const auto* start = reinterpret_cast<const std::byte*>(&head);
  const std::uint64_t seed = dataplane::hash_bytes({start, offsetof(ImageSegment, hash)}, before);
  return dataplane::hash_bytes({start + sizeof head, padded(head.bytes)}, seed);
}

std::uint64_t state_bytes_max(std::uint32_t segment_bytes, std::uint32_t segments_max) {
  return (std::uint64_t{segment_bytes} + sizeof(ImageSegment)) * segments_max;
}

// --- Copying

StateCopier::StateCopier(const StateParts& parts, consensus::CopyMemory& copy, bool hashed)
    : parts_(parts), exchange_(copy), hashes_(hashed), in_use_(bytes_in_use()) {
  expected_ = service_bytes();
}

/// What the services' segments take in a copy. Call it only at the start of a pass.
std::uint64_t StateCopier::service_bytes() {
  std::uint64_t bytes = 0;
  const SegmentStore* store = nullptr;
  for (SegmentId id{}; next(store, id);) {
    bytes += sizeof(ImageSegment) + padded(store->header(id).used_bytes);
  }
  go_on(pass_);
  return bytes;
}

/// The next live segment of what is copied, if there is one.
bool StateCopier::next(const SegmentStore*& store, SegmentId& id) {
  for (; service_ < parts_.count(); ++service_, segment_ = 0) {
    store = parts_.store(service_);
    while (store != nullptr && segment_ < store->id_end()) {
      id = SegmentId{segment_++};
      if (store->live(id)) return true;
    }
  }
  return false;
}

void StateCopier::go_on(Pass pass) {
  pass_ = pass;
  service_ = segment_ = 0;
}

void StateCopier::step(std::uint64_t bytes) {
  switch (pass_) {
    case Pass::kTouch:
      return touch(bytes);
    case Pass::kCopy:
      return copy(bytes);
    case Pass::kHash:
      if (hash_image(exchange_, hashed_, bytes)) pass_ = Pass::kDone;
      return;
    case Pass::kDone:
    case Pass::kFailed:
      return;
  }
}

std::uint64_t StateCopier::bytes_in_use() const {
  std::uint64_t sum = 0;
  for (std::uint32_t service = 0; service < parts_.count(); ++service) {
    const SegmentStore* store = parts_.store(service);
    if (store != nullptr) sum += std::uint64_t{store->count()} * store->segment_bytes();
  }
  return sum;
}

/// Workers execute meanwhile, so it only counts segments. It touches as much more as the state has
/// grown by, or it would never finish while the state grows faster than it touches.
void StateCopier::touch(std::uint64_t bytes) {
  if (!prepared_ && !(prepared_ = parts_.prepare_copy(bytes))) return;
  constexpr std::uint64_t kPageBytes = 4'096;
  const std::uint64_t grown = std::max(bytes_in_use(), in_use_) - in_use_;
  in_use_ += grown;
  expected_ = std::min(expected_ + grown, exchange_.memory().size());
  // The memory of the previous copy needs no touch.
  touched_ = std::max(touched_, exchange_.warm());
  const std::uint64_t enough = std::min(touched_ + bytes + grown, expected_);
  for (; touched_ < enough; touched_ += kPageBytes) exchange_.memory().data()[touched_] = {};
  exchange_.uses(touched_);
  if (touched_ >= expected_) go_on(Pass::kCopy);
}

/// Copies the engine's own state. Only that can be larger than what was set aside for it: an index
/// that gives many writes one number has more answers cached than its session reserved.
Status StateCopier::begin_copy() {
  if (Status ready = parts_.begin_copy(); !ready) return ready;
  const std::vector<std::vector<std::byte>> segments = parts_.engine.save();
  std::uint64_t bytes = service_bytes();
  for (const std::vector<std::byte>& segment : segments) {
    bytes += sizeof(ImageSegment) + padded(static_cast<std::uint32_t>(segment.size()));
  }
  if (bytes > exchange_.memory().size()) {
    parts_.end_copy();
    return Error{
        "the state cannot be copied, because a client has more answers cached than its sessions "
        "reserved; stop that client, so that its sessions expire"};
  }
  for (const std::vector<std::byte>& segment : segments) {
    append_segment(exchange_, kSystemService, segment);
  }
  return {};
}

void StateCopier::copy(std::uint64_t bytes) {
  if (!std::exchange(begun_, true)) {
    status_ = begin_copy();
    if (!status_) return go_on(Pass::kFailed);
  }
  const std::uint64_t enough = exchange_.image().bytes + bytes;
  const SegmentStore* store = nullptr;
  SegmentId id{};
  while (exchange_.image().bytes < enough) {
    if (!next(store, id)) {
      exchange_.uses(exchange_.image().bytes);
      parts_.end_copy();
      return go_on(hashes_ ? Pass::kHash : Pass::kDone);
    }
    append_segment(exchange_, store->service(), store->bytes(id));
  }
}

void append_segment(consensus::CopyMemory& copy, std::uint8_t service,
                    std::span<const std::byte> bytes) {
  consensus::StateImage& image = copy.image();
  const std::uint32_t whole = padded(static_cast<std::uint32_t>(bytes.size()));
  CHECK(image.bytes + sizeof(ImageSegment) + whole <= copy.memory().size());
  std::byte* place = copy.memory().data() + image.bytes;
  auto& head = *reinterpret_cast<ImageSegment*>(place);
  head = ImageSegment{};
  head.bytes = static_cast<std::uint32_t>(bytes.size());
  head.service = service;
  std::memset(place + sizeof head + whole - 8, 0, 8);
  std::memcpy(place + sizeof head, bytes.data(), bytes.size());
  image.bytes += sizeof head + whole;
  ++image.segments;
}

bool hash_image(consensus::CopyMemory& copy, std::uint64_t& hashed, std::uint64_t bytes) {
  consensus::StateImage& image = copy.image();
  const std::uint64_t enough = std::min(hashed + bytes, image.bytes);
  if (hashed == 0) image.hash = raw(image.instance);
  while (hashed < enough) {
    auto& head = *reinterpret_cast<ImageSegment*>(copy.memory().data() + hashed);
    head.hash = image.hash = hash_of(head, image.hash);
    hashed += sizeof head + padded(head.bytes);
  }
  return hashed == image.bytes;
}

// --- Installing

namespace {

std::span<const std::byte> content_of(const ImageSegment& head) {
  return {reinterpret_cast<const std::byte*>(&head + 1), head.bytes.get()};
}

}  // namespace

/// The one at at_, if it lies within the copy whole.
const ImageSegment* StateInstaller::next_segment() {
  const std::uint64_t left = exchange_.image().bytes - at_;
  if (left < sizeof(ImageSegment)) return nullptr;
  const auto* head = reinterpret_cast<const ImageSegment*>(exchange_.memory().data() + at_);
  const std::uint64_t whole = (std::uint64_t{head->bytes.get()} + 7) / 8 * 8;
  if (head->bytes == 0 || whole > left - sizeof *head) return nullptr;
  at_ += sizeof *head + whole;
  ++seen_;
  return head;
}

/// Whether it follows the one before, is sound as far as that can be told here, and finds room.
bool StateInstaller::verify(const ImageSegment& head) {
  hash_ = hash_of(head, seen_ == 1 ? raw(exchange_.image().instance) : hash_);
  if (hash_ != head.hash && !DEFECT(kHalfImageInstalled)) return false;
  const std::span<const std::byte> content = content_of(head);
  if (head.service == kSystemService) {
    return parts_.engine.verify(content).ok() && of_own_partitions(content);
  }
  const SegmentStore* store = parts_.store(head.service);
  return store != nullptr && ++counts_[head.service] <= store->count_max() &&
         store->verify(content).ok();
}

/// The peer may have let go of them since it was asked.
bool StateInstaller::of_own_partitions(std::span<const std::byte> segment) const {
  const consensus::PartitionMask held = EngineState::partitions_in(segment);
  const consensus::PartitionMask own = exchange_.partitions().assigned().own;
  return held == consensus::kAllPartitions || (intersects(held, own) && contains(held, own));
}

bool StateInstaller::verified() const {
  const consensus::StateImage& image = exchange_.image();
  if (DEFECT(kHalfImageInstalled)) return true;
  return at_ == image.bytes && seen_ == image.segments && hash_ == image.hash;
}

void StateInstaller::refuse(Status why) {
  status_ = std::move(why);
  emptied_ = true;
  parts_.make_empty();
}

StateInstaller::Outcome StateInstaller::step(std::uint64_t bytes) {
  if (pass_ == Pass::kAdopt) {
    if (Status adopted = parts_.adopt(adopted_); !adopted) {
      refuse(std::move(adopted));
      return Outcome::kRefused;
    }
    return ++adopted_ == parts_.count() ? Outcome::kInstalled : Outcome::kWorking;
  }
  const std::uint64_t enough = at_ + bytes;
  const std::uint64_t end = exchange_.image().bytes;
  while (at_ < end && at_ < enough) {
    const ImageSegment* head = next_segment();
    if (head == nullptr && DEFECT(kHalfImageInstalled)) at_ = end;
    if (head == nullptr && at_ != end) return Outcome::kRefused;
    if (head == nullptr) break;
    if (pass_ == Pass::kVerify) {
      if (!verify(*head)) return Outcome::kRefused;
    } else if (Status installed = parts_.install(head->service, content_of(*head)); !installed) {
      refuse(std::move(installed));
      return Outcome::kRefused;
    }
  }
  if (at_ < end) return Outcome::kWorking;
  if (pass_ == Pass::kInstall) {
    pass_ = Pass::kAdopt;
  } else if (!verified()) {
    return Outcome::kRefused;
  } else {
    parts_.clear();
    pass_ = Pass::kInstall;
    at_ = 0;
  }
  return Outcome::kWorking;
}

}  // namespace annulus::statemachine
