#include "recovery/import/old_checkpoint.h"

#include <algorithm>
#include <cstring>
#include <string>
#include <utility>

namespace annulus::recovery {

using statemachine::kSystemService;

Result<std::string> import_checkpoint(Disk& disk, std::span<const std::byte> head_block,
                                      std::uint32_t partitions, statemachine::Engine& engine,
                                      FoundRoot& found) {
  const auto& head = *reinterpret_cast<const CheckpointHead*>(head_block.data());
  std::vector<CheckpointSegment> list;
  if (!read_list(disk, head, list)) {
    return std::string("its list cannot be read, or does not match its checksum");
  }
  const auto blocks_at = [](std::uint64_t block, std::uint64_t bytes) {
    const std::uint64_t whole = std::max<std::uint64_t>(blocks_of(bytes), 1) * kBlockBytes;
    return Extent{.offset = block * kBlockBytes,
                  .bytes = static_cast<std::uint32_t>(whole - sizeof(Extent::hash))};
  };
  std::vector<Extent> blocks{blocks_at(head.list, list.size() * sizeof(CheckpointSegment))};
  engine.state().clear();
  OldCheckpoint checkpoint(engine.state(), head, partitions);
  for (const CheckpointSegment& segment : list) {
    const std::size_t whole = blocks_of(std::uint64_t{segment.bytes} + 8) * kBlockBytes;
    const Aligned memory = aligned(whole);
    if (segment.bytes != 0) {
      if (Status intact = read_segment(disk, segment, {memory.get(), whole}); !intact) {
        engine.state().make_empty();
        return intact.error().message;
      }
      blocks.push_back(blocks_at(segment.block, segment.bytes));
    }
    if (Status added = checkpoint.add(segment, {memory.get(), segment.bytes}); !added) {
      return added.error();
    }
  }
  if (Status ended = checkpoint.end(); !ended) return ended.error();
  engine.imported(consensus::Instance{head.instance.get()}, checkpoint.take_importer());
  const bool has_mark = head.mark_below > raw(last_instance(head));
  found.head = {.prefix = *reinterpret_cast<const HeadPrefix*>(head_block.data()),
                .mark_below = has_mark ? head.mark_below.get() : raw(last_instance(head)) + 1,
                .mark_hash = has_mark ? head.mark_hash.get() : raw(consensus::kNoOrderHash)};
  found.head.prefix.old_segments = 0U;
  found.old_checkpoint = std::move(blocks);
  return std::string();
}

OldCheckpoint::OldCheckpoint(const statemachine::StateParts& state, const CheckpointHead& head,
                             std::uint32_t partitions)
    : state_(state),
      first_instance_(consensus::Instance{head.instance.get()}),
      last_instance_(last_instance(head)),
      has_directory_(head.version == 4),
      first_sessions_(partitions),
      last_sessions_(partitions) {}

Status OldCheckpoint::add(const CheckpointSegment& segment, std::span<const std::byte> bytes) {
  if (segment.kind < part_ || segment.kind > SegmentKind::kAnswers) {
    return Error{"its segments are out of order"};
  }
  if (std::exchange(part_, segment.kind) == SegmentKind::kFirst && part_ != SegmentKind::kFirst) {
    if (Status ended = end_first_part(); !ended) return ended;
  }
  if (part_ == SegmentKind::kClass) return add_class(segment, bytes);
  if (segment.service == kSystemService && has_directory_) {
    const std::size_t head_bytes = std::min(bytes.size(), sizeof(statemachine::SegmentHeader));
    directory_.insert(directory_.end(), bytes.data() + head_bytes, bytes.data() + bytes.size());
    return {};
  }
  if (segment.service == kSystemService) {
    return (part_ == SegmentKind::kFirst ? first_sessions_ : last_sessions_).add(bytes);
  }
  return part_ == SegmentKind::kFirst ? state_.install(segment.service, bytes)
                                      : add_weight(segment.service, bytes);
}

Status OldCheckpoint::end_first_part() {
  Status restored =
      has_directory_ ? state_.engine.load(directory_) : first_sessions_.restore(state_.engine);
  if (!restored) return restored;
  for (std::uint32_t service = kSystemService + 1; service < state_.count(); ++service) {
    if (Status adopted = state_.adopt(service); !adopted) return adopted;
  }
  return {};
}

Status OldCheckpoint::add_class(const CheckpointSegment& segment,
                                std::span<const std::byte> bytes) {
  const std::string name = "service " + std::to_string(segment.service);
  statemachine::SegmentStore* const store = state_.store(segment.service);
  if (store == nullptr)
    return Error{"it has state of " + name + ", which this replica does not run"};
  statemachine::OwnedService* const service = state_.services[segment.service]->owned();
  if (service == nullptr || service->on_demand() == nullptr) {
    return Error{name + " was saved by key class, and no longer implements OnDemandState"};
  }
  std::vector<SavedClass>& classes = by_class_[segment.service].classes;
  const consensus::Instance position{segment.position.get()};
  const consensus::Instance previous = classes.empty() ? first_instance_ : classes.back().position;
  if (segment.key_class == classes.size()) classes.push_back({position, {}});
  if (segment.key_class + 1U != classes.size() || classes.size() > service->key_classes() ||
      position != classes.back().position || position < previous || position > last_instance_) {
    return Error{"the key classes of " + name + " are out of order, or it has fewer now"};
  }
  if (bytes.empty()) return {};
  if (Status sound = store->verify(bytes); !sound) return sound;
  const std::optional<statemachine::SegmentId> id = store->install(bytes);
  if (!id) return Error{name + " has too little memory for its state"};
  if (store->key_class(*id) != segment.key_class) {
    return Error{"a segment of " + name + " is listed under another key class than its own"};
  }
  classes.back().segments.push_back(*id);
  return service->on_segment_installed(*id);
}

Status OldCheckpoint::add_weight(std::uint8_t service, std::span<const std::byte> bytes) {
  const auto saved = by_class_.find(service);
  u64le weight;
  if (saved == by_class_.end() || bytes.size() != sizeof weight) {
    return Error{"the recorded size of service " + std::to_string(service) + " is malformed"};
  }
  std::memcpy(static_cast<void*>(&weight), bytes.data(), sizeof weight);
  saved->second.weight = weight;
  return {};
}

/// Classes of different instances may together exceed the service's limit, so each is adopted
/// alone.
Status OldCheckpoint::adopt_classes(std::uint8_t service, const SavedService& saved) const {
  statemachine::OwnedService& owned = *state_.services[service]->owned();
  if (saved.classes.size() != owned.key_classes()) {
    return Error{"service " + std::to_string(service) + " had fewer key classes"};
  }
  owned.on_demand()->begin_on_demand(saved.weight);
  for (std::uint32_t i = 0; i < saved.classes.size(); ++i) {
    if (saved.classes[i].segments.empty()) continue;
    Status adopted = owned.on_demand()->on_class_installed(i, saved.classes[i].segments);
    if (!adopted) return adopted;
  }
  return {};
}

Status OldCheckpoint::end() {
  if (part_ == SegmentKind::kFirst) {
    Status ended = end_first_part();
    if (ended) first_sessions_.restore_answers(state_.engine.answers);
    return ended;
  }
  if (!last_sessions_.has_root()) return Error{"its last part is missing"};
  ClassImporter::Positions positions;
  for (const auto& [service, saved] : by_class_) {
    if (Status adopted = adopt_classes(service, saved); !adopted) return adopted;
    for (const SavedClass& each : saved.classes) positions[service].push_back(each.position);
  }
  importer_ = std::make_unique<ClassImporter>(state_, std::move(positions), last_instance_,
                                              std::move(last_sessions_));
  return {};
}

}  // namespace annulus::recovery
