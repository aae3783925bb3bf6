// Walks the commands of a descriptor that concern one worker: those of its own classes, and all
// shared ones. It reads only the index until it finds one.
#pragma once

#include <array>
#include <cstdint>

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

  Command command() const {
    return {header, {reinterpret_cast<const std::byte*>(header + 1), header->bytes.get()}};
  }
};

/// The command of an index entry that begins at `offset`, or null if the entry does not match it.
inline const CommandHeader* command_at(const Descriptor& descriptor, std::uint32_t offset,
                                       std::uint32_t bytes) {
  if (bytes < sizeof(CommandHeader) || std::uint64_t{offset} + bytes > descriptor.commands_end) {
    return nullptr;
  }
  const auto* header = reinterpret_cast<const CommandHeader*>(descriptor.batch.data() + offset);
  return header->bytes <= bytes && command_bytes(header->bytes) == bytes ? header : nullptr;
}

class DescriptorReader {
 public:
  DescriptorReader() = default;
  explicit DescriptorReader(Descriptor& descriptor)
      : descriptor_(&descriptor), offset_(descriptor.first_offset) {
    find_stop();
  }

  /// Returns false at the end.
  bool next(const ClassFilter& filter, Task& task) {
    const IndexEntry* const entries = descriptor_->entries.data();
    std::uint32_t offset = offset_;
    std::uint32_t at = at_;
    for (; at < stop_ && !filter.has(entries[at].id()); ++at) offset += entries[at].bytes();
    if (at == descriptor_->entries.size()) {
      at_ = at;
      return false;
    }
    const IndexEntry entry = entries[at];
    at_ = at + 1;
    offset_ = offset + entry.bytes();
    if (at == stop_) [[unlikely]] {
      task.shared = &descriptor_->shared[shared_++];
      find_stop();
      return true;
    }
    task = {
        .header = command_at(*descriptor_, offset, entry.bytes()),
        .key_class = entry.id(),
        .index = static_cast<std::uint16_t>(descriptor_->first_command + at),
        .run = static_cast<std::uint16_t>(entry.run()),
        .verdict = descriptor_->verdicts.empty() ? Verdict::kVerify : descriptor_->verdicts[at]};
    return true;
  }

 private:
  void find_stop() {
    stop_ = shared_ < descriptor_->shared.size()
                ? descriptor_->shared[shared_].index - descriptor_->first_command
                : static_cast<std::uint32_t>(descriptor_->entries.size());
  }

  Descriptor* descriptor_ = nullptr;
  std::uint32_t offset_ = 0;  // in the batch, of the entry at at_
  std::uint32_t at_ = 0;
  std::uint32_t stop_ = 0;  // the entry of the next shared command, or the end
  std::uint32_t shared_ = 0;
};

}  // namespace annulus::statemachine
