#include "statemachine/storage/state_image.h"

#include <algorithm>
#include <cstring>
#include <string>
#include <utility>

#include "dataplane/defect.h"
#include "dataplane/hash.h"
#include "statemachine/on_demand.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine {

std::uint64_t hash_of(const ImageSegment& head, std::uint64_t before) {
  const auto* start = reinterpret_cast<const std::byte*>(&head);
  const std::uint64_t seed = dataplane::hash_bytes({start, offsetof(ImageSegment, hash)}, before);
  return dataplane::hash_bytes({start + sizeof head, padded(head.bytes)}, seed);
}

std::uint64_t state_bytes_max(std::uint32_t segment_bytes, std::uint32_t segments_max) {
  return (std::uint64_t{segment_bytes} + sizeof(ImageSegment)) * segments_max;
}

SegmentStore* StateParts::store(std::uint32_t service) const {
  if (service == kSystemService) return &sessions.segments();
  if (service >= services.size() || services[service] == nullptr) return nullptr;
  return &services[service]->segments();
}

void StateParts::clear() const {
  for (std::uint32_t service = 0; service < count(); ++service) {
    if (SegmentStore* store = this->store(service)) store->clear();
  }
  sessions.before_segments_installed();
}

/// The service looks at it at once: it lies in the cache.
Status StateParts::install(std::uint8_t service, std::span<const std::byte> segment) const {
  const auto id = store(service)->install(segment);
  CHECK(id.has_value());
  if (service == kSystemService) return sessions.on_segment_installed(*id);
  return services[service]->on_segment_installed(*id);
}

Status StateParts::adopt(std::uint32_t service) const {
  if (service == kSystemService) return sessions.on_segments_installed();
  return store(service) == nullptr ? Status() : services[service]->on_segments_installed();
}

void StateParts::empty() const {
  sessions.reset();
  for (Service* service : services) {
    if (service == nullptr) continue;
    service->segments().clear();
    CHECK(service->on_segments_installed().ok());
  }
}

std::uint64_t StateParts::used_bytes(std::uint32_t service) const {
  const SegmentStore& store = *this->store(service);
  std::uint64_t sum = 0;
  for (std::uint32_t i = 0; i < store.id_end(); ++i) {
    if (store.live(SegmentId{i})) sum += store.bytes(SegmentId{i}).size();
  }
  return sum;
}

OwnedService* StateParts::on_demand(std::uint32_t service) const {
  if (service >= services.size() || services[service] == nullptr) return nullptr;
  OwnedService* const owned = services[service]->owned();
  return owned != nullptr && owned->on_demand() != nullptr ? owned : nullptr;
}

OnDemandState* StateParts::by_class(std::uint32_t service) const {
  OwnedService* const owned = on_demand(service);
  return owned != nullptr && owned->on_demand()->by_class() ? owned->on_demand() : nullptr;
}

bool StateParts::prepare_copy(std::uint64_t bytes) const {
  return std::all_of(services.begin(), services.end(), [bytes](Service* service) {
    return service == nullptr || service->prepare_segments(bytes);
  });
}

Status StateParts::begin_copy() const {
  for (Service* service : services) {
    if (service == nullptr) continue;
    if (Status ready = service->before_segments_copied(); !ready) {
      end_copy();
      return ready;
    }
  }
  return {};
}

void StateParts::end_copy() const {
  for (Service* service : services) {
    if (service != nullptr) service->after_segments_copied();
  }
}

namespace {

class PartsSink final : public StateSink {
 public:
  PartsSink(const StateParts& parts, std::unique_ptr<SavedAnswers>& answers)
      : parts_(parts), answers_(answers) {}
  void begin() override {
    parts_.clear();
    answers_.reset();
  }
  void give_up() override {
    parts_.empty();
    answers_.reset();
  }
  Status add(std::uint8_t service, std::span<const std::byte> segment) override {
    const SegmentStore* store = parts_.store(service);
    if (store == nullptr) {
      return Error{"it has state of service " + std::to_string(service) +
                   ", which this replica does not run"};
    }
    if (Status sound = store->verify(segment); !sound) return sound;
    if (store->count() == store->count_max()) {
      return Error{"service " + std::to_string(service) + " has too little memory for its state"};
    }
    return parts_.install(service, segment);
  }
  Status add_answers(std::uint8_t service, std::span<const std::byte> segment) override {
    if (answers_ == nullptr) answers_ = parts_.make_answers();
    return answers_->add(service, segment);
  }
  Status end() override {
    if (answers_ != nullptr) {
      if (Status adopted = answers_->end(); !adopted) return adopted;
    }
    for (std::uint32_t service = 0; service < parts_.count(); ++service) {
      if (Status adopted = parts_.adopt(service); !adopted) return adopted;
    }
    return {};
  }

 private:
  const StateParts parts_;
  std::unique_ptr<SavedAnswers>& answers_;
};

}  // namespace

std::unique_ptr<StateSink> make_state_sink(const StateParts& parts,
                                           std::unique_ptr<SavedAnswers>& answers) {
  return std::make_unique<PartsSink>(parts, answers);
}

// --- Copying

/// The next live segment of what is copied, if there is one.
bool StateCopier::next(const SegmentStore*& store, SegmentId& id) {
  const std::uint32_t services = what_ == What::kSessions ? 1 : parts_.count();
  for (; service_ < services; ++service_, segment_ = 0) {
    store = parts_.store(service_);
    const OnDemandState* const state = what_ == What::kFirst ? parts_.by_class(service_) : nullptr;
    while (store != nullptr && segment_ < store->id_end()) {
      id = SegmentId{segment_++};
      if (store->live(id) && (state == nullptr || state->needed_first(id))) return true;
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

/// And as much more as the state has grown by since: it would never be done, if what is executed
/// meanwhile added more than it touches.
void StateCopier::touch(std::uint64_t bytes) {
  const bool services = what_ != What::kSessions;
  if (services && !prepared_ && !(prepared_ = parts_.prepare_copy(bytes))) return;
  constexpr std::uint64_t kPageBytes = 4'096;
  constexpr std::uint64_t kLineBytes = 64;
  const std::uint64_t before = std::exchange(in_use_, bytes_in_use());
  const std::uint64_t grown = before != 0 && in_use_ > before ? in_use_ - before : 0;
  // What the copy before this one lay in needs no touch, but for seeing how much this one takes.
  touched_ = std::max(touched_, exchange_.warm());
  const std::uint64_t enough = touched_ + bytes + grown;
  const SegmentStore* store = nullptr;
  SegmentId id{};
  for (std::uint64_t seen = 0; touched_ < enough && seen < bytes; seen += kLineBytes) {
    if (touched_ < expected_) {
      exchange_.memory().data()[touched_] = std::byte{};
      touched_ += kPageBytes;
    } else if (next(store, id)) {
      const auto whole = padded(static_cast<std::uint32_t>(store->bytes(id).size()));
      expected_ = std::min(expected_ + sizeof(ImageSegment) + whole, exchange_.memory().size());
    } else {
      exchange_.uses(touched_);
      return go_on(Pass::kCopy);
    }
  }
}

void StateCopier::copy(std::uint64_t bytes) {
  const bool services = what_ != What::kSessions;
  if (!std::exchange(begun_, true) && services) status_ = parts_.begin_copy();
  if (!status_) return go_on(Pass::kFailed);
  const std::uint64_t enough = exchange_.image().bytes + bytes;
  const SegmentStore* store = nullptr;
  SegmentId id{};
  while (exchange_.image().bytes < enough) {
    if (!next(store, id)) {
      exchange_.uses(exchange_.image().bytes);
      if (services) parts_.end_copy();
      return go_on(what_ == What::kHashed ? Pass::kHash : Pass::kDone);
    }
    copy(*store, id);
  }
}

void StateCopier::copy(const SegmentStore& store, SegmentId id) {
  if (DEFECT(kSessionsNotCopied) && store.service() == kSystemService &&
      store.header(id).key_class != kSessionRootClass) {
    return;
  }
  append_segment(exchange_, store.service(), store.bytes(id));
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
  const auto* const content = reinterpret_cast<const std::byte*>(&head + 1);
  if (head.service == kLeftOut) {
    if (head.bytes != sizeof(LeftOut)) return false;
    left_out_.push_back(*reinterpret_cast<const LeftOut*>(content));
    return parts_.on_demand(left_out_.back().service) != nullptr;
  }
  const SegmentStore* store = parts_.store(head.service);
  if (store == nullptr) return false;
  if (head.service == kSystemService && !of_own_partitions({content, head.bytes.get()}))
    return false;
  if (++counts_[head.service] > store->count_max()) return false;
  return store->verify({content, head.bytes.get()}).ok();
}

/// The peer may have let go of them since it was asked.
bool StateInstaller::of_own_partitions(std::span<const std::byte> segment) const {
  const consensus::PartitionMask held = SessionTable::held_in(segment).partitions;
  const consensus::PartitionMask own = exchange_.partitions().assigned().own;
  return held == consensus::kAllPartitions || (intersects(held, own) && contains(held, own));
}

bool StateInstaller::verified() const {
  const consensus::StateImage& image = exchange_.image();
  if (DEFECT(kHalfImageInstalled)) return true;
  return at_ == image.bytes && seen_ == image.segments && hash_ == image.hash;
}

Status StateInstaller::install(const ImageSegment& head) {
  const std::span content{reinterpret_cast<const std::byte*>(&head + 1), head.bytes.get()};
  return head.service == kLeftOut ? Status() : parts_.install(head.service, content);
}

void StateInstaller::refuse(Status why) {
  status_ = std::move(why);
  emptied_ = true;
  parts_.empty();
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
    } else if (Status installed = install(*head); !installed) {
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
