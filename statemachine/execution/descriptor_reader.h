// Walks the commands of a descriptor that concern one worker: those of its own classes, and all
// shared ones. It reads only the index until it finds one.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <utility>

#include "dataplane/prefetch.h"
#include "statemachine/execution/descriptor.h"

namespace annulus::statemachine {

/// A range of classes for each service.
class ClassFilter {
 public:
  /// Every class that a worker can own.
  static ClassFilter everything() {
    ClassFilter filter;
    for (std::uint32_t service = 1; service < filter.ranges_.size(); ++service) {
      filter.set(static_cast<std::uint8_t>(service), 0, kClassesMax);
    }
    filter.set(kSystemService, 0, key_class_of(kSequencerClass));
    return filter;
  }
  void set(std::uint8_t service, std::uint32_t first, std::uint32_t end) {
    ranges_[service] = {raw(class_id(service, 0)) + first, end - first};
  }
  bool has(ClassId id) const {
    const Range& range = ranges_[service_of(id)];
    return raw(id) - range.first < range.count;
  }
  /// The first entry that it has, or `end`, and the bytes of the commands before that. Every worker
  /// runs this loop over the whole index, so it is kept apart, where it has the registers to
  /// itself.
  [[gnu::noinline]] std::pair<const IndexEntry*, std::uint32_t> skip_others(
      const IndexEntry* entry, const IndexEntry* end) const {
    std::uint32_t bytes = 0;
    for (; entry != end && !has(entry->id()); ++entry) bytes += entry->bytes();
    return {entry, bytes};
  }
  /// The range of a service, which must not be empty.
  KeyClasses classes(std::uint8_t service) const {
    const std::uint32_t first = key_class_of(ClassId{ranges_[service].first});
    return {first, first + ranges_[service].count - 1};
  }

 private:
  struct Range {
    std::uint32_t first = 0;
    std::uint32_t count = 0;
  };
  std::array<Range, 256> ranges_{};
};

/// One command for a worker. If `shared` is set, the other fields are not.
struct Task {
  SharedCommand* shared = nullptr;
  const CommandHeader* header = nullptr;  // null if the index entry does not match the batch
  ClassId key_class{};
  std::uint16_t index = 0;
  std::uint16_t run = 0;
  Verdict verdict{};

  std::uint32_t index_in_batch() const { return shared != nullptr ? shared->index : index; }
  Command command() const {
    return {header, {reinterpret_cast<const std::byte*>(header + 1), header->bytes.get()}};
  }
};

/// The command of an index entry that begins at `offset`, or null if the entry does not match it.
inline const CommandHeader* command_at(std::span<const std::byte> commands, std::uint32_t offset,
                                       std::uint32_t bytes) {
  if (bytes < sizeof(CommandHeader) || std::uint64_t{offset} + bytes > commands.size()) {
    return nullptr;
  }
  const auto* header = reinterpret_cast<const CommandHeader*>(commands.data() + offset);
  const std::uint64_t padded_body = (std::uint64_t{header->bytes} + 7) / 8 * 8;
  return sizeof(CommandHeader) + padded_body == bytes ? header : nullptr;
}

/// It copies what it needs of the descriptor, so that a local reader stays in registers.
class DescriptorReader {
 public:
  DescriptorReader() = default;
  explicit DescriptorReader(Descriptor& descriptor)
      : descriptor_(&descriptor),
        commands_(descriptor.command_bytes()),
        entries_(descriptor.entries.data()),
        verdicts_(descriptor.verdicts.empty() ? nullptr : descriptor.verdicts.data()),
        first_command_(descriptor.first_command),
        offset_(descriptor.first_offset) {
    find_stop();
  }

  /// Returns false at the end.
  bool next(const ClassFilter& filter, Task& task) {
    if (next_before_shared(filter, task)) return true;
    if (shared_ == descriptor_->shared.size()) return false;
    offset_ += entries_[at_++].bytes();
    task.shared = &descriptor_->shared[shared_++];
    find_stop();
    return true;
  }
  /// Returns false at a shared command, too.
  bool next_before_shared(const ClassFilter& filter, Task& task) {
    if (at_ != stop_ && !filter.has(entries_[at_].id())) {
      const auto [next, bytes] = filter.skip_others(entries_ + at_, entries_ + stop_);
      at_ = static_cast<std::uint32_t>(next - entries_);
      offset_ += bytes;
    }
    if (at_ == stop_) return false;
    const std::uint32_t offset = offset_;
    const std::uint32_t at = at_;
    const IndexEntry entry = entries_[at_++];
    offset_ += entry.bytes();
    task = {.header = command_at(commands_, offset, entry.bytes()),
            .key_class = entry.id(),
            .index = static_cast<std::uint16_t>(first_command_ + at),
            .run = static_cast<std::uint16_t>(entry.run()),
            .verdict = verdicts_ == nullptr ? Verdict::kVerify : verdicts_[at]};
    return true;
  }
  /// Starts to load the beginnings of the next `count` commands that next_before_shared() gives.
  /// That reads their headers one by one, and another core may have received them.
  /// It does nothing until those of the last call have been read.
  void prefetch(const ClassFilter& filter, std::uint32_t count) {
    constexpr std::uint32_t kBytesMax = 128;
    if (at_ < prefetched_end_) return;
    std::uint32_t at = at_;
    for (std::uint64_t offset = offset_; at != stop_ && count != 0;
         offset += entries_[at++].bytes()) {
      if (!filter.has(entries_[at].id())) continue;
      const std::uint32_t bytes = std::min(entries_[at].bytes(), kBytesMax);
      if (offset + bytes <= commands_.size())
        dataplane::prefetch_range(commands_.subspan(offset, bytes));
      --count;
    }
    prefetched_end_ = at;
  }
  /// Makes it give the task of the last next_before_shared() again.
  void step_back() { offset_ -= entries_[--at_].bytes(); }

 private:
  void find_stop() {
    stop_ = shared_ < descriptor_->shared.size()
                ? descriptor_->shared[shared_].index - first_command_
                : static_cast<std::uint32_t>(descriptor_->entries.size());
  }

  Descriptor* descriptor_ = nullptr;
  std::span<const std::byte> commands_;
  const IndexEntry* entries_ = nullptr;
  const Verdict* verdicts_ = nullptr;
  std::uint32_t first_command_ = 0;
  std::uint32_t offset_ = 0;  // in the batch, of the entry at at_
  std::uint32_t at_ = 0;
  std::uint32_t stop_ = 0;  // the entry of the next shared command, or the end
  std::uint32_t shared_ = 0;
  std::uint32_t prefetched_end_ = 0;  // an entry
};

}  // namespace annulus::statemachine
