// Executes commands of the key-value service (kv_codec.h) on its table, for one owner: the memory
// to work in, and what its commands have changed in the weight of the state.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "statemachine/owned_service.h"
#include "statemachine/services/kv/kv_command.h"
#include "statemachine/services/kv/redis/executor.h"
#include "statemachine/services/kv/table/kv_expiry.h"
#include "statemachine/services/kv/table/kv_table.h"
#include "statemachine/services/kv/undo/undo_log.h"

namespace annulus::statemachine::kv {

/// By how much a command lets the state weigh more at most, whatever that holds.
std::uint32_t growth_of(const KvCommand& command, std::uint32_t value_bytes_max = kValueBytesMax);

/// The key class at which a scan begins.
inline std::uint32_t class_of_scan(const KvCommand& scan) {
  return static_cast<std::uint32_t>(
      std::min<std::uint64_t>(static_cast<std::uint64_t>(scan.first) >> 32, kKeyClasses - 1));
}

/// What a worker answers to its part of a kStatus. Its size tells it from the answer of a whole
/// partition: the used bytes of workers add up, while those of partitions do not.
struct KvStatusPart {
  KvStatus status;
  u64le zero;
};
static_assert(sizeof(KvStatusPart) <= kReplyBytesLeast);

/// Below feature level 2 there is one key space, and a key that looks marked is like any other.
inline SpaceMask spaces_at_level(const Replies& replies, SpaceMask spaces) {
  return replies.feature_level() < redis::kRedisLevel ? kAllSpaces : spaces;
}

/// Returns the calendar time of this machine in ms since 1970.
using MachineClock = std::uint64_t (*)();

/// It is aligned to cache lines, since other executors work on the same table at the same time.
/// This is one class because each operation is a method, and all share one owner's state.
class alignas(64) KvExecutor {
 public:
  KvExecutor(KvTable& table, MachineClock clock) : table_(table), clock_(clock) {}

  /// In order. What would let weight() grow beyond `weight_max`, or beyond its headroom for
  /// commands that may use it, is answered kNoSpace.
  void execute(std::span<const Command> commands, Replies& replies, std::int64_t weight_max);

  /// See OwnedService::execute_part().
  void execute_part(const Command& command, const KeyClasses& classes, Replies& replies) {
    part_ = classes;
    execute_for({&command, 1}, classes, replies);
    part_.reset();
  }
  /// Executes commands as if there were no keys but those of `classes`, and no limit. The clocks of
  /// all classes advance.
  void execute_for(std::span<const Command> commands, const KeyClasses& classes, Replies& replies) {
    classes_ = {std::max(classes.first, held_.first), std::min(classes.last, held_.last)};
    execute(commands, replies, KvTable::kNoLimit);
    classes_ = held_;
  }

  /// Executes one command from within a Redis command that execute() is running, which has checked
  /// its keys and the memory limit.
  void execute_nested(const KvCommand& command, Replies& replies);

  /// If it has been started, the next execute() stops it.
  UndoLog& undo_log() { return undo_; }

  /// See OwnedService::hold().
  void hold(const KeyClasses& classes) { held_ = classes_ = classes; }

  void tidy(const KeyClasses& classes) { sweep_expired(table_, owner_, classes); }

  KvTable::Owner& owner() { return owner_; }
  const KvJournal& journal() const { return redis_.journal(); }
  /// This owner's part in the weight of the state; see KvTable::Owner.
  std::int64_t weight() const { return owner_.weight; }
  void set_weight(std::int64_t weight) { owner_.weight = weight; }
  const SegmentChanges& changes() const { return owner_.changes; }
  std::uint64_t refusals() const { return owner_.refusals; }

 private:
  /// How many commands (or items of one) are looked up together, so that their cache misses
  /// overlap.
  static constexpr std::uint32_t kStaged = 64;
  struct Staged {
    KvCommand command;
    CommandStatus status{};
    bool single_key = false;             // the command is valid and has one key, so `probe` is used
    redis::ParsedBody* redis = nullptr;  // If it is set, `command` has only the key.
    KvTable::Probe probe;
  };

  void stage(Bytes body, bool holds_all_classes, Staged& staged);
  void stage_redis(Bytes body, Staged& staged);
  void run(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void put(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void read(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void read_range(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void remove(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void compare_and_set(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void increment(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void expire(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void read_and_expire(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void compare_and_end(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void read_expiry(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void set_clock(const KvCommand& command, Replies& replies);
  KvStatus clock_status(const KvClassClock& clock) const;
  void report(KvOp op, const KvTable::Probe& probe, Replies& replies);
  void run_in_scope(const KvCommand& command, Replies& replies);
  void count_databases(Replies& replies);
  void scan(const KvCommand& command, SpaceMask spaces, Replies& replies);
  void move(const KvCommand& command, Replies& replies);
  void versions(const KvCommand& command, Replies& replies);
  void unchanged(const KvCommand& command, Replies& replies);
  void add_decimal(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void write_bit(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void read_bit(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void count_bits(const KvCommand& command, const KvTable::Probe& probe, Replies& replies);
  void write_range(const KvCommand& command, const KvTable::Probe& probe, std::uint64_t offset,
                   Replies& replies);
  void exist(const KvCommand& command, Replies& replies);
  void read_many(const KvCommand& command, Replies& replies);
  void put_many(const KvCommand& command, Replies& replies);
  void remove_many(const KvCommand& command, Replies& replies);

  bool store(const KvTable::Probe& probe, Bytes key, Bytes value, Expiry expiry = kNoExpiry) {
    return table_.store(owner_, probe, key, value, expiry);
  }
  std::uint32_t length_of(const KvCommand& command, const KvTable::Probe& probe) const {
    return table_.value_of(table_.find(probe, command.key)).size();
  }
  /// By a command's arguments, as kv_codec.h has them.
  std::uint64_t now_for(const KvCommand& command, const KvTable::Probe& probe) const;
  Expiry wanted_expiry(const KvCommand& command, const KvTable::Probe& probe) const;
  const KvClassClock& clock_of(const KvTable::Probe& probe) const {
    return table_.clocks()[class_of(probe.hash)];
  }
  /// The classes whose clocks a command without a key reads and sets, held or not.
  KeyClasses clock_classes() const { return part_.value_or(KeyClasses{}); }
  KvClassClock reported_clock() const;
  static Expiry expiry_of(const KvEntry* entry) {
    return entry == nullptr ? kNoExpiry : entry->expiry();
  }
  /// The command wants an end that has come.
  bool ends_now(const KvCommand& command, const KvTable::Probe& probe, Expiry expiry) const {
    return expiry != kNoExpiry && expiry <= now_for(command, probe);
  }
  bool set_expiry(const KvCommand& command, const KvTable::Probe& probe, const KvEntry& entry,
                  Expiry expiry);
  CommandStatus overwrite(const KvTable::Probe& probe, Bytes key, std::uint64_t offset, Bytes value,
                          std::size_t& bytes);
  bool holds_all(const KvCommand& command) const;
  /// Memory for one value, valid until the next call or the end of execute().
  std::span<std::byte> scratch(std::size_t bytes);
  template <typename Visit>
  void for_each_item(const KvCommand& command, Visit&& visit);

  KvTable& table_;
  const MachineClock clock_;               // may be null
  const CommandHeader* header_ = nullptr;  // of the command being executed; may be null
  KvTable::Owner owner_;
  UndoLog undo_{table_, owner_};
  redis::Executor redis_{table_, owner_, undo_, *this};
  KeyClasses held_;
  KeyClasses classes_;              // of the items that are there
  std::optional<KeyClasses> part_;  // the worker's classes, during execute_part()
  std::array<Staged, kStaged> staged_;
  std::array<redis::ParsedBody, kStaged> parsed_;
  std::uint32_t value_bytes_max_ = kValueBytesMax;  // at the level of the present commands
  std::array<std::byte, kValueBytesMaxAtLevel1> short_scratch_;  // touched as far as it is used
  std::unique_ptr<std::byte[]> long_scratch_;
  std::vector<const KvEntry*> found_;  // by a scan
};

}  // namespace annulus::statemachine::kv
