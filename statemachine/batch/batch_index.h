// The index that a client appends to a batch, so that a replica does no serial work per command.
// The layout is: BatchHeader, the commands, an IndexEntry for each command, the SessionRuns, and an
// IndexFooter. Replicas do not trust it: the worker that a command is addressed to verifies its
// entry, and refuses the command if the entry is wrong.
#pragma once

#include <cstdint>
#include <span>

#include "dataplane/wire_int.h"
#include "statemachine/batch.h"
#include "statemachine/batch/command_sequence.h"

namespace annulus::statemachine {

constexpr std::uint16_t kIndexedBatchVersion = 3;

/// A key class of a service: the service's id in the top byte, and the class below it.
enum class ClassId : std::uint32_t {};
constexpr std::uint32_t kClassBits = 24;
constexpr std::uint32_t kClassesMax = 1U << kClassBits;

constexpr std::uint32_t raw(ClassId id) { return static_cast<std::uint32_t>(id); }
constexpr ClassId class_id(std::uint8_t service, std::uint32_t key_class) {
  return ClassId{std::uint32_t{service} << kClassBits | key_class};
}
constexpr std::uint8_t service_of(ClassId id) {
  return static_cast<std::uint8_t>(raw(id) >> kClassBits);
}
constexpr std::uint32_t key_class_of(ClassId id) { return raw(id) & (kClassesMax - 1); }

/// The class of commands that touch no service. In a client's index it means "not declared", and
/// the replica then routes the command itself.
constexpr ClassId kSystemClass = class_id(kSystemService, 0);
/// No worker owns this class. It holds the answers that the sequencer caches itself.
constexpr ClassId kSequencerClass = class_id(kSystemService, 1);

/// The client of a divided cluster writes this in place of kSystemClass. It names the partitions
/// that an undeclared command needs, so that the other groups skip a script without parsing it.
constexpr ClassId undeclared_in(std::uint16_t partitions) {
  return ClassId{1U << 16U | partitions};
}
constexpr bool names_partitions(ClassId id) { return raw(id) >> 16U == 1; }
constexpr std::uint16_t partitions_named_by(ClassId id) { return static_cast<std::uint16_t>(id); }
static_assert(service_of(undeclared_in(1)) == kSystemService);

/// A command may declare its class only if it lets the state grow by at most this much. So the size
/// of a batch bounds the growth of all its declared commands.
constexpr std::uint64_t ordinary_growth(std::uint64_t body_bytes, std::uint64_t commands = 1) {
  return 2 * body_bytes + 64 * commands;
}

/// Several services may share a bit.
constexpr std::uint32_t service_bit(std::uint8_t service) { return 1U << (service % 32U); }

/// A declared write may have outputs. A service that shares this bit only loses some speed.
constexpr std::uint32_t kOutputsBit = service_bit(kSystemService);

/// Entries hold lengths instead of offsets, so that no two of them can name the same bytes.
struct IndexEntry {
  static constexpr std::uint32_t kRunBits = 11;
  static constexpr std::uint32_t kNoRun = (1U << kRunBits) - 1;

  u32le key_class;  // a ClassId
  u32le bytes_and_run;

  /// `bytes` includes the command's header and padding.
  static IndexEntry make(ClassId id, std::uint32_t bytes, std::uint32_t run = kNoRun) {
    return {raw(id), bytes << kRunBits | run};
  }
  ClassId id() const { return ClassId{key_class.get()}; }
  std::uint32_t bytes() const { return bytes_and_run >> kRunBits; }
  std::uint32_t run() const { return bytes_and_run & kNoRun; }
};
static_assert(sizeof(IndexEntry) == 8 && kCommandsPerBatchMax < IndexEntry::kNoRun);

/// The writes of one session in a batch, which have consecutive sequence numbers. A run without
/// writes says that reads of the batch must see all writes of the session below `first`.
struct SessionRun {
  u64le session;
  u64le first;
  u16le count;
  u16le unanswered;  // so many numbers below end() may still wait for their answers

  std::uint64_t end() const { return first + count; }
  std::uint64_t floor() const { return end() - unanswered; }
  bool contains(const CommandHeader& write) const {
    const WriteName name = write_name(write);
    return name.session == session && name.sequence - first < count;
  }
};
static_assert(sizeof(SessionRun) == 20);

struct IndexFooter {
  /// The client has routed with RoutingServices::hash_tags. A replica with the other setting
  /// ignores the declared classes.
  static constexpr std::uint16_t kHashTags = 0x8000;

  u32le services;  // the service_bit() of every declared write, and kOutputsBit
  u16le runs;
  u16le undeclared;  // the number of entries without a class, and kHashTags

  bool has_undeclared() const { return undeclared % kHashTags != 0; }
  bool has_hash_tags() const { return undeclared >= kHashTags; }
};
static_assert(sizeof(IndexFooter) == 8 && kCommandsPerBatchMax < IndexFooter::kHashTags);

constexpr std::uint32_t index_bytes(std::uint32_t commands, std::uint32_t runs) {
  return static_cast<std::uint32_t>(commands * sizeof(IndexEntry) + runs * sizeof(SessionRun) +
                                    sizeof(IndexFooter));
}

/// An index in place.
struct BatchIndex {
  std::span<const IndexEntry> entries;
  std::span<const SessionRun> runs;
  IndexFooter footer{};
  std::uint32_t commands_end = 0;  // the offset in the batch at which the index begins
};

/// Finds the parts of the index, without looking into them. Returns false if the batch has no
/// index, or is too short for the one that it announces.
inline bool find_index(std::span<const std::byte> batch, BatchIndex& index) {
  if (batch.size() < sizeof(BatchHeader) + sizeof(IndexFooter)) return false;
  const auto& header = *reinterpret_cast<const BatchHeader*>(batch.data());
  if (header.version != kIndexedBatchVersion || header.count > kCommandsPerBatchMax) return false;
  index.footer = *reinterpret_cast<const IndexFooter*>(batch.last(sizeof(IndexFooter)).data());
  const std::uint32_t bytes = index_bytes(header.count, index.footer.runs);
  if (index.footer.runs > header.count || bytes > batch.size() - sizeof(BatchHeader)) return false;
  index.commands_end = static_cast<std::uint32_t>(batch.size()) - bytes;
  index.entries = {reinterpret_cast<const IndexEntry*>(&batch[index.commands_end]),
                   header.count.get()};
  index.runs = {reinterpret_cast<const SessionRun*>(index.entries.data() + header.count),
                index.footer.runs.get()};
  return true;
}

}  // namespace annulus::statemachine
