// One execution of a native operation (kv_codec.h): what its function in the table of operations
// works with. Native clients send these, and the Redis commands for strings are translated to them.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>

#include "services/kv/table/kv_table.h"
#include "services/native/decode.h"
#include "services/native/kv_answers.h"
#include "services/native/use_recorder.h"

namespace annulus::statemachine::kv::native {

/// What all operations of one owner share.
class Context {  // NOLINT(cppcoreguidelines-pro-type-member-init): only what was written is read
 public:
  Context(KvTable& its_table, KvTable::Owner& its_owner, MachineClock its_clock)
      : table(its_table), owner(its_owner), clock(its_clock) {}

  /// Returns memory for one value, which is valid until either method is called.
  std::span<std::byte> scratch(std::size_t bytes) {
    if (bytes <= short_scratch_.size()) return {short_scratch_.data(), bytes};
    long_scratch_ = std::make_unique_for_overwrite<std::byte[]>(bytes);
    return {long_scratch_.get(), bytes};
  }
  void trim() { long_scratch_.reset(); }

  KvTable& table;
  KvTable::Owner& owner;
  const MachineClock clock;        // It may be null.
  KeyClasses held;                 // by this replica
  KeyClasses classes;              // Operations ignore the keys outside these held classes.
  std::optional<KeyClasses> part;  // The worker's classes, if several divide the operation.
  UseRecorder uses{table, owner, clock};

 private:
  std::unique_ptr<std::byte[]> long_scratch_;
  std::array<std::byte, kValueBytesMaxAtLevel1> short_scratch_;
};

/// The function of an operation answers exactly once.
struct Operation {
  Context& context;
  KvTable& table;
  KvTable::Owner& owner;
  const KvCommand& command;
  const CommandHeader* header;  // It may be null.
  Replies& replies;
  // These are for an operation with one key. The entry is null if the key is absent.
  const KvTable::Probe& probe;
  const KvEntry* entry;

  bool has(KvFlag flag) const { return (command.flags & flag) != 0; }
  void done(CommandStatus status, std::uint32_t reply_bytes = 0) const {
    replies.done(status, reply_bytes);
  }
  KvValue value() const { return table.value_of(entry); }
  Expiry expiry() const { return entry == nullptr ? kNoExpiry : entry->expiry(); }
  const KvClassClock& clock() const { return table.clocks()[class_of(probe.hash)]; }
  /// Returns kOk or kNoSpace.
  CommandStatus store(Bytes value, Expiry its_expiry, std::uint32_t pieces_kept = 0) const {
    return table.store(owner, probe, command.key, value, its_expiry, pieces_kept)
               ? CommandStatus::kOk
               : CommandStatus::kNoSpace;
  }
  void remove() const { table.remove(owner, probe, command.key); }

  /// The ordered clock, or the sender's time if that is later.
  std::uint64_t now() const {
    const std::int64_t sent = std::clamp<std::int64_t>(command.first, 0, kTimeMax);
    return std::max(clock().now, static_cast<std::uint64_t>(sent));
  }
  bool has_passed(Expiry time) const { return time != kNoExpiry && time <= now(); }
  /// Below feature level 2 there is one key space, and a key that looks marked is like any other.
  SpaceMask at_level(SpaceMask spaces) const {
    return !replies.rules().has_databases() ? kAllSpaces : spaces;
  }
};

/// The answers of the workers or partitions that have each executed a part of an operation. All of
/// them are kOk.
struct Merge {
  const KvTable& table;
  const KeyClasses& held;
  const KvCommand& command;
  std::span<const PartAnswer> parts;
  Replies& replies;
};

}  // namespace annulus::statemachine::kv::native
