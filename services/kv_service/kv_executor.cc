#include "services/kv_service/kv_executor.h"

#include <algorithm>

#include "services/kv/table/kv_sweep.h"
#include "services/kv/work_meter.h"
#include "services/native/operation_table.h"
#include "services/redis/combinations/command_bounds.h"
#include "services/redis/notifications/key_events.h"
#include "services/redis/routing.h"
#include "statemachine/batch/stream_reads.h"
#include "statemachine/execution/outputs/output_writer.h"

namespace annulus::statemachine::kv {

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
  staged.single_key = context_.held.has(class_of(staged.probe.hash));
}

inline void KvExecutor::stage(Bytes body, bool holds_all_classes, Staged& staged) {
  staged.redis = nullptr;
  if (const native::PlainCommand plain(body); plain.valid()) [[likely]] {
    plain.decode(staged.command);
    staged.status = CommandStatus::kOk;
    staged.single_key = true;
  } else if (redis::is_redis_body(body)) {
    return stage_redis(body, staged);
  } else {
    staged.status = decode(body, staged.command, value_bytes_max_at(owner_.rules));
    if (!owner_.rules.evicts_keys() && staged.status != CommandStatus::kMalformed &&
        has_use_mark(body)) {
      staged.status = CommandStatus::kMalformed;
    }
    if (!holds_all_classes && staged.status == CommandStatus::kOk && !holds_all(staged.command)) {
      staged.status = CommandStatus::kOtherPartition;
    }
    staged.single_key = staged.status == CommandStatus::kOk && !staged.command.key.empty();
    if (staged.status == CommandStatus::kOk && staged.command.item_count > 1 &&
        !native::info_of(staged.command.op).divides(staged.command.flags)) {
      redis_.combinations().note(staged.command, owner_.group != nullptr);
    }
    if (!staged.single_key) return;
  }
  staged.probe.hash = table_.place_hash(staged.command.key);
  if (holds_all_classes || context_.held.has(class_of(staged.probe.hash))) return;
  staged.status = CommandStatus::kOtherPartition;
  staged.single_key = false;
}

/// Returns false if a native command with kEventBits certainly raises no wanted event.
inline bool KvExecutor::needs_events(const Staged& staged) const {
  const KvCommand& command = staged.command;
  if (!owner_.rules.has_outputs() || !staged.single_key ||
      (redis::events_of(command) & redis::possible_events(command.op)) != 0) {
    return true;
  }
  return table_.directory().state(class_of(staged.probe.hash)).expiring != 0 &&
         holds_expired(table_, staged.probe, command.key);
}

[[gnu::noinline]] void KvExecutor::execute_with_events(const Staged& staged,
                                                       const CommandHeader* header,
                                                       Replies& replies) {
  if (!owner_.rules.has_outputs()) return replies.done(CommandStatus::kMalformed);
  redis::KeyEvents events(context_, staged.command);
  bool accepts_old_value = (staged.command.flags & kNotExists) == 0;
  if ((staged.command.flags & kIfEqual) != 0 && (staged.command.flags & kReturnOld) != 0) {
    const KvEntry* const old = table_.find(staged.probe, staged.command.key);
    accepts_old_value &=
        old != nullptr && !old->is_collection() && table_.value_of(old) == staged.command.expected;
  }
  native::execute(context_, staged.command, staged.probe, header, replies);
  // The engine drops a long reply that it has no memory for. That reply is the key's old value, so
  // the command has succeeded unless it needed an absent key, or another value.
  const CommandStatus status = replies.entries().back().status;
  if (status == CommandStatus::kOk ||
      (status == CommandStatus::kReplyDropped && accepts_old_value)) {
    events.add_native(staged.command);
  }
  events.publish_all();
}

[[gnu::always_inline]] inline void KvExecutor::execute_staged(Staged& staged,
                                                              const CommandHeader* header,
                                                              Replies& replies,
                                                              std::int64_t weight_max) {
  if (staged.status != CommandStatus::kOk) {
    if (staged.redis == nullptr) return replies.done(staged.status);
    redis_.execute(*staged.redis, staged.single_key ? &staged.probe : nullptr, context_.held,
                   weight_max, replies);
    return staged.redis->trim();
  }
  const bool has_headroom = staged.command.uses_headroom && weight_max != KvTable::kNoLimit;
  owner_.weight_max = has_headroom ? with_headroom(weight_max) : weight_max;
  if (staged.command.events != 0 && needs_events(staged)) [[unlikely]] {
    return execute_with_events(staged, header, replies);
  }
  if (staged.command.op == KvOp::kPut && staged.command.flags == 0) {
    const bool stored =
        table_.store(owner_, staged.probe, staged.command.key, staged.command.value);
    return replies.done(stored ? CommandStatus::kOk : CommandStatus::kNoSpace);
  }
  native::execute(context_, staged.command, staged.probe, header, replies);
}

/// Starts to load the rest of the key's entry, and what the engine has not loaded of the command.
inline void KvExecutor::load_ahead(const Staged& staged, Bytes body) {
  constexpr std::size_t kLoadedByEngine = 64;
  constexpr std::size_t kLoadedBytesMax = 1'088;
  for (std::size_t at = kLoadedByEngine; at < std::min(body.size(), kLoadedBytesMax); at += 64) {
    dataplane::prefetch_to_read(&body[at]);
  }
  if (staged.likely_entry == nullptr) return;
  KvIndex::prefetch_bucket(staged.probe);  // The bucket may have left the L1 cache by now.
  KvIndex::prefetch_tail(staged.likely_entry,
                         entry_bytes(staged.command.key.size(), staged.command.value.size(), 0));
}

[[gnu::noinline]] void KvExecutor::prepare_recording(std::span<const Staged> all) {
  context_.uses.read_clock();
  for (const Staged& staged : all) {
    if (!staged.single_key || staged.probe.segment == nullptr) continue;
    table_.index().uses().prefetch(*staged.probe.segment, staged.probe.home);
  }
}

[[gnu::noinline]] void KvExecutor::execute_and_record(Staged& staged, const Command& command,
                                                      Replies& replies, std::int64_t weight_max) {
  context_.uses.begin_command(command);
  execute_staged(staged, command.header, replies, weight_max);
  if (staged.status == CommandStatus::kOk) {
    context_.uses.note_native(staged.command, staged.probe.hash, context_.classes);
  }
  context_.uses.end_command();
}

/// Takes the part that has just been executed. Only what scripts can call, and the internal forms
/// of RESTORE, count the same work on all replicas. The other commands have a fixed price, apart
/// from a script, which reports its share itself.
std::uint64_t KvExecutor::work_of_part(const Replies& replies) const {
  constexpr std::uint64_t kUnmeteredWork = 5'000'000;
  const auto metered = static_cast<std::uint64_t>(-work_left);
  const Staged& staged = staged_[0];
  if (staged.redis == nullptr) {
    if (staged.status != CommandStatus::kOk) return 0;
    const KvOp op = staged.command.op;
    const bool is_metered =
        staged.single_key || has_items(op) || op == KvOp::kScan || op == KvOp::kCount;
    return is_metered ? metered : kUnmeteredWork;
  }
  if (!staged.redis->valid()) return 0;
  const redis::CommandInfo& command = staged.redis->command();
  if (command.group == "scripting" && command.find_keys != nullptr) return 0;
  if (!command.has(redis::kNotInScripts) || command.keys.first != 0) return metered;
  const Replies::Entry& reply = replies.entries().back();
  const bool is_too_large = reply.status == CommandStatus::kTooLarge;
  return kUnmeteredWork + 4 * std::uint64_t{is_too_large ? replies.reply_bytes_max() : reply.bytes};
}

inline void KvExecutor::note_if_unbounded(const Staged& part) {
  if (part.redis == nullptr) {
    if (part.status != CommandStatus::kOk || redis::is_bounded(part.command.op)) return;
    redis_.combinations().note_unbounded(part.command.op == KvOp::kScan ? "scan" : "rename");
  } else if (part.redis->valid() &&
             !redis::is_bounded(part.redis->command(), part.redis->arguments().size())) {
    redis_.combinations().note_unbounded(part.redis->command().name);
  }
}

void KvExecutor::execute_and_measure(std::span<const Command> part, Replies& replies,
                                     std::int64_t weight_max) {
  DCHECK(part.size() == 1);
  const std::vector<std::byte>* const inverse = undo_.records();
  const auto occupied = [&] {
    return inverse == nullptr ? 0 : std::ssize(*inverse) + undo_.retained_weight();
  };
  const std::int64_t occupied_before = occupied();
  const std::int64_t weight_before = owner_.weight;
  // The trees that the group has removed still take memory, for which only the headroom is spare.
  if (undo_.retained_weight() != 0 && weight_max != KvTable::kNoLimit &&
      replies.rules().undoes_failed_groups()) {
    weight_max = std::min(weight_max, with_headroom(weight_max) - undo_.retained_weight());
  }
  work_left = 0;
  execute_all(part, replies, weight_max);
  part_cost->work = work_of_part(replies);
  note_if_unbounded(staged_[0]);
  const std::int64_t freed = std::max<std::int64_t>(weight_before - owner_.weight, 0);
  part_cost->overwritten_bytes =
      static_cast<std::uint64_t>(std::max<std::int64_t>(occupied() - occupied_before - freed, 0));
}

void KvExecutor::execute_all(std::span<const Command> commands, Replies& replies,
                             std::int64_t weight_max) {
  owner_.rules = replies.rules();
  const bool whole = context_.held.has({0, kKeyClasses - 1});
  // A script's commands come here with replies of their own.
  HintSink* const outer_hints = owner_.hints;
  if (outer_hints == nullptr) owner_.hints = replies.hints();
  OutputWriter* const outputs = owner_.outputs = replies.outputs();
  owner_.instance = replies.instance();
  owner_.group = replies.group();
  for (std::size_t begin = 0; begin < commands.size(); begin += kStaged) {
    const std::size_t size = std::min<std::size_t>(commands.size() - begin, kStaged);
    // Each step is a loop over all commands, so that their cache and TLB misses overlap.
    for (std::size_t i = 0; i < size; ++i) stage(commands[begin + i].body, whole, staged_[i]);
    for (std::size_t i = 0; i < size; ++i) {
      Staged& staged = staged_[i];
      if (!staged.single_key) continue;
      staged.probe = table_.index().locate(staged.probe.hash);
      KvIndex::prefetch_bucket(staged.probe);
    }
    for (Staged& staged : std::span(staged_).first(size)) {
      staged.likely_entry = staged.single_key ? KvIndex::prefetch_head(staged.probe) : nullptr;
    }
    for (std::size_t i = 0; i < std::min(size, kLoadedAhead); ++i) {
      load_ahead(staged_[i], commands[begin + i].body);
    }
    const bool records_uses =
        table_.index().uses().is_on() && !context_.uses.is_replaying(commands[begin].header);
    if (records_uses) prepare_recording({staged_.data(), size});
    const std::uint64_t version = owner_.version;
    for (std::size_t i = 0; i < size; ++i) {
      if (const std::size_t ahead = i + kLoadedAhead; ahead < size) {
        load_ahead(staged_[ahead], commands[begin + ahead].body);
      }
      Staged& staged = staged_[i];
      // Segments have split or merged since: what was found for the rest may have moved.
      if (version != owner_.version && staged.single_key) {
        staged.probe = table_.locate(staged.probe.hash);
      }
      const CommandHeader* const header = owner_.command = commands[begin + i].header;
      const std::uint64_t time = reader_time(header);
      if (time != 0) KvClocks::earliest_live_expiry = ~std::uint64_t{0};
      if (outputs != nullptr) outputs->begin_command(commands[begin + i].body);
      if (records_uses) [[unlikely]] {
        execute_and_record(staged, commands[begin + i], replies, weight_max);
      } else {
        execute_staged(staged, header, replies, weight_max);
      }
      if (time != 0 && KvClocks::earliest_live_expiry <= time)
        replies.set_last_status(kClockBehind);
    }
  }
  owner_.hints = outer_hints;
  owner_.outputs = nullptr;
  owner_.command = owner_.group = nullptr;
  context_.uses.follow_fill();
  undo_.stop();
  context_.trim();
}

/// It is also true of a command whose other keys are left to other partitions.
bool KvExecutor::holds_all(const KvCommand& command) const {
  if (!has_items(command.op) || native::info_of(command.op).divides(command.flags)) return true;
  Bytes key;
  Bytes value;
  for (ItemReader items(command); items.next(key, value);) {
    if (!context_.held.has(class_of(table_.place_hash(key)))) return false;
  }
  return true;
}

}  // namespace annulus::statemachine::kv
