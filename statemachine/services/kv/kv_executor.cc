#include "statemachine/services/kv/kv_executor.h"

#include <algorithm>
#include <charconv>
#include <cstring>
#include <utility>

#include "consensus/test_level.h"
#include "statemachine/services/kv/kv_answers.h"
#include "statemachine/services/kv/kv_decimal.h"
#include "statemachine/services/kv/kv_executor_items.h"
#include "statemachine/services/kv/kv_plain_command.h"
#include "statemachine/services/kv/redis/numbers.h"
#include "statemachine/services/kv/redis/routing.h"

namespace annulus::statemachine::kv {

namespace {

/// Whether the command fails on a collection. kRead checks that itself, to save a search.
bool needs_string(const KvCommand& command) {
  switch (command.op) {
    case KvOp::kPut:
    case KvOp::kPutTimed:
      return (command.flags & kReturnOld) != 0;
    case KvOp::kRead:
    case KvOp::kRemove:
    case KvOp::kExpire:
    case KvOp::kExpiry:
    case KvOp::kReadClock:
      return false;
    default:
      return !command.key.empty();
  }
}

bool has_wrong_type(const KvTable& table, const KvCommand& command, const KvTable::Probe& probe) {
  if (!needs_string(command)) return false;
  const KvEntry* const entry = table.find(probe, command.key);
  return entry != nullptr && entry->is_collection();
}

/// Bytes of the entry that a command will read or write, for prefetching.
std::uint32_t touched_bytes(const KvCommand& command) {
  return entry_bytes(command.key.size(), command.value.size(), 0);
}

}  // namespace

std::uint32_t growth_of(const KvCommand& command, std::uint32_t value_bytes_max) {
  switch (command.op) {
    case KvOp::kPut:
    case KvOp::kCompareAndSet:
    case KvOp::kAppend:  // what is there already weighs the same as before
      return entry_weight(command.key.size(), command.value.size());
    case KvOp::kPutTimed:
      return entry_weight(command.key.size(), command.value.size() + KvEntry::kExtensionBytes);
    case KvOp::kExpire:
    case KvOp::kReadAndExpire:
    case KvOp::kCompareAndExpire:
      return kGranuleBytes;
    case KvOp::kIncrement:
      return entry_weight(command.key.size(), kIntegerBytesMax);
    case KvOp::kAddDecimal:
      return entry_weight(command.key.size(), kDecimalBytesMax);
    case KvOp::kWriteBit: {
      const std::int64_t end = std::min<std::int64_t>(command.first / 8, value_bytes_max) + 1;
      return entry_weight(command.key.size(), static_cast<std::size_t>(end));
    }
    case KvOp::kMove:  // the value is there already
      return entry_weight(kKeyBytesMax, 0);
    case KvOp::kCopy:
      return entry_weight(kKeyBytesMax, value_bytes_max + KvEntry::kExtensionBytes);
    case KvOp::kWriteRange: {
      const std::uint64_t end = static_cast<std::uint64_t>(command.first) + command.value.size();
      return entry_weight(command.key.size(), std::min<std::uint64_t>(end, value_bytes_max));
    }
    case KvOp::kPutMany: {
      std::uint32_t sum = 0;
      Bytes key;
      Bytes value;
      for (ItemReader items(command); items.next(key, value);) {
        sum += entry_weight(key.size(), value.size());
      }
      return sum;
    }
    default:
      return 0;
  }
}

void KvExecutor::stage_redis(Bytes body, Staged& staged) {
  redis::ParsedBody& parsed = parsed_[static_cast<std::size_t>(&staged - staged_.data())];
  parsed.parse(body);
  staged.redis = &parsed;
  staged.status = CommandStatus::kMalformed;  // as a native command
  staged.single_key = parsed.valid() && parsed.has_one_key();
  if (!staged.single_key) return;
  staged.command.key = as_bytes(parsed.arguments()[1]);
  staged.command.value = {};
  staged.probe.hash = redis::hash_of_key(table_, parsed.head().database, parsed.arguments()[1]);
  staged.single_key = held_.has(class_of(staged.probe.hash));
}

inline void KvExecutor::stage(Bytes body, bool holds_all_classes, Staged& staged) {
  staged.redis = nullptr;
  if (const PlainCommand plain(body); plain.valid()) [[likely]] {
    plain.decode(staged.command);
    staged.status = CommandStatus::kOk;
    staged.single_key = true;
  } else if (redis::is_redis_body(body)) {
    return stage_redis(body, staged);
  } else {
    staged.status = decode(body, staged.command, value_bytes_max_);
    if (!holds_all_classes && staged.status == CommandStatus::kOk && !holds_all(staged.command)) {
      staged.status = CommandStatus::kOtherPartition;
    }
    staged.single_key = staged.status == CommandStatus::kOk && !staged.command.key.empty();
    if (!staged.single_key) return;
  }
  staged.probe.hash = table_.place_hash(staged.command.key);
  if (holds_all_classes || held_.has(class_of(staged.probe.hash))) return;
  staged.status = CommandStatus::kOtherPartition;
  staged.single_key = false;
}

void KvExecutor::execute(std::span<const Command> commands, Replies& replies,
                         std::int64_t weight_max) {
  const std::int64_t headroom_max =
      weight_max == KvTable::kNoLimit ? weight_max : with_headroom(weight_max);
  value_bytes_max_ = value_bytes_max_at(replies.feature_level());
  owner_.feature_level = replies.feature_level();
  const bool whole = held_.has({0, kKeyClasses - 1});
  // A script's commands come here with replies of their own.
  HintSink* const outer_hints = owner_.hints;
  if (outer_hints == nullptr) owner_.hints = replies.hints();
  for (std::size_t begin = 0; begin < commands.size(); begin += kStaged) {
    const std::size_t size = std::min<std::size_t>(commands.size() - begin, kStaged);
    // Loop by loop over all commands, so that each loop's cache misses overlap.
    for (std::size_t i = 0; i < size; ++i) stage(commands[begin + i].body, whole, staged_[i]);
    for (std::size_t i = 0; i < size; ++i) {
      Staged& staged = staged_[i];
      if (staged.single_key) staged.probe = table_.locate(staged.probe.hash);
    }
    for (std::size_t i = 0; i < size; ++i) {
      if (staged_[i].single_key) KvIndex::prefetch_bucket(staged_[i].probe);
    }
    for (std::size_t i = 0; i < size; ++i) {
      if (!staged_[i].single_key) continue;
      KvIndex::prefetch_entry(staged_[i].probe, touched_bytes(staged_[i].command));
    }
    const std::uint64_t version = owner_.version;
    for (std::size_t i = 0; i < size; ++i) {
      Staged& staged = staged_[i];
      // Segments have split or merged since: what was found for the rest may have moved.
      if (version != owner_.version && staged.single_key) {
        staged.probe = table_.locate(staged.probe.hash);
      }
      if (staged.status != CommandStatus::kOk) {
        if (staged.redis == nullptr) {
          replies.done(staged.status);
          continue;
        }
        redis_.execute(*staged.redis, staged.single_key ? &staged.probe : nullptr, held_,
                       weight_max, replies);
        staged.redis->trim();
        continue;
      }
      owner_.weight_max = staged.command.uses_headroom ? headroom_max : weight_max;
      if (staged.command.op == KvOp::kPut && staged.command.flags == 0) {
        const bool stored = store(staged.probe, staged.command.key, staged.command.value);
        replies.done(stored ? CommandStatus::kOk : CommandStatus::kNoSpace);
        continue;
      }
      header_ = commands[begin + i].header;
      run(staged.command, staged.probe, replies);
    }
  }
  owner_.hints = outer_hints;
  undo_.stop();
  long_scratch_.reset();
}

std::span<std::byte> KvExecutor::scratch(std::size_t bytes) {
  if (bytes <= short_scratch_.size()) return {short_scratch_.data(), bytes};
  long_scratch_ = std::make_unique_for_overwrite<std::byte[]>(bytes);
  return {long_scratch_.get(), bytes};
}

void KvExecutor::execute_nested(const KvCommand& command, Replies& replies) {
  const std::optional<KeyClasses> outer_part = std::exchange(part_, classes_);
  header_ = nullptr;
  owner_.weight_max = KvTable::kNoLimit;
  run(command,
      command.key.empty() ? KvTable::Probe{} : table_.locate(table_.place_hash(command.key)),
      replies);
  part_ = outer_part;
}

/// Or need not, for others execute the rest.
bool KvExecutor::holds_all(const KvCommand& command) const {
  if (!has_items(command.op) || keys_apart(command.op, command.flags)) return true;
  Bytes key;
  Bytes value;
  for (ItemReader items(command); items.next(key, value);) {
    if (!held_.has(class_of(table_.place_hash(key)))) return false;
  }
  return true;
}

void KvExecutor::run(const KvCommand& command, const KvTable::Probe& probe, Replies& replies) {
  if (has_wrong_type(table_, command, probe)) return replies.done(CommandStatus::kWrongType);
  switch (command.op) {
    case KvOp::kPut:
    case KvOp::kPutTimed:
      return put(command, probe, replies);
    case KvOp::kRead:
      return read(command, probe, replies);
    case KvOp::kRemove:
    case KvOp::kReadAndRemove:
      return remove(command, probe, replies);
    case KvOp::kCompareAndSet:
      return compare_and_set(command, probe, replies);
    case KvOp::kCompareAndRemove:
    case KvOp::kCompareAndExpire:
      return compare_and_end(command, probe, replies);
    case KvOp::kIncrement:
      return increment(command, probe, replies);
    case KvOp::kAppend:
      return write_range(command, probe, length_of(command, probe), replies);
    case KvOp::kReadRange:
      return read_range(command, probe, replies);
    case KvOp::kWriteRange:
      return write_range(command, probe, static_cast<std::uint64_t>(command.first), replies);
    case KvOp::kLength:
      return answer_integer(replies, length_of(command, probe));
    case KvOp::kExist:
      return exist(command, replies);
    case KvOp::kReadMany:
      return read_many(command, replies);
    case KvOp::kPutMany:
      return put_many(command, replies);
    case KvOp::kRemoveMany:
      return remove_many(command, replies);
    case KvOp::kCount:
    case KvOp::kScan:
    case KvOp::kClear:
      return run_in_scope(command, replies);
    case KvOp::kTime:
    case KvOp::kSetOffset:
      return set_clock(command, replies);
    case KvOp::kCountExpiring:
    case KvOp::kStatus:
    case KvOp::kReadClock:
      return report(command.op, probe, replies);
    case KvOp::kExpire:
      return expire(command, probe, replies);
    case KvOp::kReadAndExpire:
      return read_and_expire(command, probe, replies);
    case KvOp::kExpiry:
      return read_expiry(command, probe, replies);
    case KvOp::kMove:
    case KvOp::kCopy:
      return move(command, replies);
    case KvOp::kAddDecimal:
      return add_decimal(command, probe, replies);
    case KvOp::kWriteBit:
      return write_bit(command, probe, replies);
    case KvOp::kReadBit:
      return read_bit(command, probe, replies);
    case KvOp::kCountBits:
      return count_bits(command, probe, replies);
    case KvOp::kVersions:
    case KvOp::kWatchKeys:
      return versions(command, replies);
    case KvOp::kUnchanged:
      return unchanged(command, replies);
  }
}

void KvExecutor::put(const KvCommand& command, const KvTable::Probe& probe, Replies& replies) {
  const KvEntry* const entry = table_.find(probe, command.key);
  std::uint32_t reply_bytes = 0;
  if ((command.flags & kReturnOld) != 0 && entry != nullptr) {
    reply_bytes = 1u + entry->value_bytes();
    const std::span<std::byte> room = replies.reserve(reply_bytes);
    if (room.size() < reply_bytes) return replies.done(CommandStatus::kTooLarge);
    room[0] = std::byte{1};
    table_.value_of(entry).copy(0, room.subspan(1));
  }
  if ((command.flags & kNotExists) != 0 && entry != nullptr) {
    return replies.done(CommandStatus::kRefused, reply_bytes);
  }
  if ((command.flags & kExists) != 0 && entry == nullptr) {
    return replies.done(CommandStatus::kNotFound);
  }
  const bool keeps = (command.flags & kKeepExpiry) != 0;
  const bool timed = command.op == KvOp::kPutTimed && !keeps;
  const Expiry expiry = timed   ? wanted_expiry(command, probe)
                        : keeps ? expiry_of(entry)
                                : kNoExpiry;
  if (timed && ends_now(command, probe, expiry)) {
    table_.remove(owner_, probe, command.key);
  } else if (!store(probe, command.key, command.value, expiry)) {
    return replies.done(CommandStatus::kNoSpace);
  }
  replies.done(CommandStatus::kOk, reply_bytes);
}

void KvExecutor::read(const KvCommand& command, const KvTable::Probe& probe, Replies& replies) {
  const KvEntry* const entry = table_.find(probe, command.key);
  if (entry == nullptr) return replies.done(CommandStatus::kNotFound);
  if (entry->is_collection()) return replies.done(CommandStatus::kWrongType);
  answer(replies, CommandStatus::kOk, table_.value_of(entry), 0, entry->value_bytes());
}

void KvExecutor::read_range(const KvCommand& command, const KvTable::Probe& probe,
                            Replies& replies) {
  const KvValue value = table_.value_of(table_.find(probe, command.key));
  std::int64_t first = command.first;
  std::int64_t last = command.last;
  if (!cut(value.size(), first, last)) return replies.done(CommandStatus::kOk);
  answer(replies, CommandStatus::kOk, value, static_cast<std::uint32_t>(first),
         static_cast<std::uint32_t>(last - first + 1));
}

void KvExecutor::remove(const KvCommand& command, const KvTable::Probe& probe, Replies& replies) {
  const KvEntry* const entry = table_.find(probe, command.key);
  if (entry == nullptr) return replies.done(CommandStatus::kNotFound);
  const std::uint32_t answered = command.op == KvOp::kReadAndRemove ? entry->value_bytes() : 0;
  if (answer(replies, CommandStatus::kOk, table_.value_of(entry), 0, answered)) {
    table_.remove(owner_, probe, command.key);
  }
}

void KvExecutor::compare_and_set(const KvCommand& command, const KvTable::Probe& probe,
                                 Replies& replies) {
  const KvEntry* const entry = table_.find(probe, command.key);
  if (entry == nullptr) return replies.done(CommandStatus::kNotFound);
  const KvValue value = table_.value_of(entry);
  if (!(value == command.expected)) {
    answer(replies, CommandStatus::kRefused, value, 0, value.size());
    return;
  }
  const Expiry expiry = (command.flags & kForever) != 0 ? kNoExpiry : entry->expiry();
  const bool stored = store(probe, command.key, command.value, expiry);
  replies.done(stored ? CommandStatus::kOk : CommandStatus::kNoSpace);
}

void KvExecutor::increment(const KvCommand& command, const KvTable::Probe& probe,
                           Replies& replies) {
  const KvEntry* const entry = table_.find(probe, command.key);
  if ((command.flags & kExists) != 0 && entry == nullptr) {
    return replies.done(CommandStatus::kNotFound);
  }
  std::int64_t value = 0;
  if (entry != nullptr &&
      (entry->pieces() != 0 || !redis::parse_integer(as_text(entry->tail_span()), value))) {
    return answer_refusal(replies, KvRefusal::kNotInteger);
  }
  if (__builtin_add_overflow(value, command.first, &value) ||
      (consensus::kHasTestLevel && replies.feature_level() >= consensus::kTestLevel &&
       __builtin_add_overflow(value, 1, &value))) {
    return answer_refusal(replies, KvRefusal::kOverflow);
  }
  char text[kIntegerBytesMax];
  const auto end = std::to_chars(text, text + sizeof(text), value).ptr;
  const Bytes bytes = std::as_bytes(std::span{text, static_cast<std::size_t>(end - text)});
  if (!store(probe, command.key, bytes, expiry_of(entry)))
    return replies.done(CommandStatus::kNoSpace);
  answer_integer(replies, static_cast<std::uint64_t>(value));
}

void KvExecutor::write_range(const KvCommand& command, const KvTable::Probe& probe,
                             std::uint64_t offset, Replies& replies) {
  if (command.op == KvOp::kWriteRange && command.value.empty()) {
    return answer_integer(replies, length_of(command, probe));
  }
  std::size_t bytes = 0;
  const CommandStatus status = overwrite(probe, command.key, offset, command.value, bytes);
  if (status != CommandStatus::kOk) return replies.done(status);
  answer_integer(replies, bytes);
}

/// Writes part of a key's value, which then has so many `bytes`. What lacks before becomes zeros.
CommandStatus KvExecutor::overwrite(const KvTable::Probe& probe, Bytes key, std::uint64_t offset,
                                    Bytes value, std::size_t& bytes) {
  if (offset > value_bytes_max_ || offset + value.size() > value_bytes_max_) {
    return CommandStatus::kTooLarge;
  }
  const KvEntry* const entry = table_.find(probe, key);
  const KvValue old = table_.value_of(entry);
  bytes = std::max<std::size_t>(old.size(), offset + value.size());
  // The pieces stay where they are, so only what lies behind them is stored anew.
  const std::uint32_t pieces_kept = old.size() / kPieceBytes;
  const std::size_t kept = std::size_t{pieces_kept} * kPieceBytes;
  const Bytes in_pieces = value.first(std::min(value.size(), kept - std::min(offset, kept)));
  const Bytes behind = value.subspan(in_pieces.size());
  const std::span<std::byte> rest = scratch(bytes - kept);
  old.copy(kept, rest.first(old.size() - kept));
  if (offset > old.size()) std::memset(&rest[old.size() - kept], 0, offset - old.size());
  if (!behind.empty()) {
    std::memcpy(&rest[offset + in_pieces.size() - kept], behind.data(), behind.size());
  }
  if (!table_.store(owner_, probe, key, rest, expiry_of(entry), pieces_kept)) {
    return CommandStatus::kNoSpace;
  }
  if (!in_pieces.empty()) table_.patch_pieces(owner_, probe.hash, key, offset, in_pieces);
  return CommandStatus::kOk;
}

void KvExecutor::exist(const KvCommand& command, Replies& replies) {
  std::uint64_t count = 0;
  for_each_item(command, [&](Bytes key, Bytes, const KvTable::Probe& probe) {
    count += table_.find(probe, key) != nullptr ? 1 : 0;
    return true;
  });
  answer_integer(replies, count);
}

void KvExecutor::read_many(const KvCommand& command, Replies& replies) {
  std::uint32_t used = 0;
  bool fits = true;
  const std::span<std::byte> room = replies.reserve(replies.reply_bytes_max());
  for_each_item(command, [&](Bytes key, Bytes, const KvTable::Probe& probe) {
    const KvEntry* entry = table_.find(probe, key);
    if (entry != nullptr && entry->is_collection()) entry = nullptr;
    const KvValue value = table_.value_of(entry);
    const u32le bytes = entry == nullptr ? ReadManyReply::kAbsent : value.size();
    fits = used + sizeof(bytes) + value.size() <= room.size();
    if (!fits) return false;
    std::memcpy(room.data() + used, &bytes, sizeof(bytes));
    used += sizeof(bytes);
    value.copy(0, room.subspan(used, value.size()));
    used += value.size();
    return true;
  });
  if (!fits) return replies.done(CommandStatus::kTooLarge);
  replies.done(CommandStatus::kOk, used);
}

void KvExecutor::put_many(const KvCommand& command, Replies& replies) {
  if ((command.flags & kNotExists) != 0) {
    bool any = false;
    for_each_item(command, [&](Bytes key, Bytes, const KvTable::Probe& probe) {
      any = table_.find(probe, key) != nullptr;
      return !any;
    });
    if (any) return replies.done(CommandStatus::kRefused);
  }
  // As if all were new: a command is executed whole or not at all.
  if (owner_.weight + growth_of(command) > owner_.weight_max) {
    ++owner_.refusals;
    return replies.done(CommandStatus::kNoSpace);
  }
  for_each_item(command, [&](Bytes key, Bytes value, const KvTable::Probe& probe) {
    CHECK(store(probe, key, value));
    return true;
  });
  replies.done(CommandStatus::kOk);
}

void KvExecutor::remove_many(const KvCommand& command, Replies& replies) {
  std::uint64_t count = 0;
  for_each_item(command, [&](Bytes key, Bytes, const KvTable::Probe& probe) {
    count += table_.remove(owner_, probe, key) ? 1 : 0;
    return true;
  });
  answer_integer(replies, count);
}

}  // namespace annulus::statemachine::kv
