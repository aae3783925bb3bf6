#include "statemachine/execution/checkpointing/unexecuted_writes.h"

#include <algorithm>

namespace annulus::statemachine {
namespace {

bool may_write(const Task& task) {
  const CommandHeader* const header = task.shared != nullptr ? task.shared->header : task.header;
  return header != nullptr && !is_read(*header) &&
         (task.shared != nullptr || task.verdict != Verdict::kRepeat);
}

}  // namespace

UnexecutedWrites::UnexecutedWrites(ExecutionContext& context, Executor& executor)
    : context_(context), executor_(executor) {
  StorageLink& link = context.storage;
  for (std::uint32_t unit = 0; unit < link.units.count(); ++unit) {
    const RootToLoad::Unit& stored = link.root.units[unit];
    weights_max_.push_back(stored.counted_weight(context.state.versions.active().rules()));
    link.last_seals[unit].lacks_summary |=
        stored.is_stored && (!stored.summary || !stored.summary->index_weight);
  }
}

bool UnexecutedWrites::is_held(std::uint32_t unit) const {
  const ClassId id = context_.storage.units.name(unit);
  return context_.ownership.held(service_of(id)).has(key_class_of(id));
}

bool UnexecutedWrites::can_record(std::uint32_t unit, const Task& task) const {
  if (!may_write(task)) return true;
  if (context_.storage.units.is_whole_service(unit) || !is_held(unit)) return false;
  if (task.shared != nullptr) return task.shared->is_tick;
  return task.header->service == service_of(context_.storage.units.name(unit));
}

void UnexecutedWrites::record(Cut& cut, std::uint32_t unit, const Descriptor& batch,
                              const Task& task) {
  DCHECK(can_record(unit, task));
  if (!may_write(task) || (task.shared == nullptr && !executor_.is_valid(task))) return;
  const ClassId id = context_.storage.units.name(unit);
  const bool is_part = task.shared != nullptr;
  const Command command = is_part ? task.shared->command : task.command();
  const WriteHead part{.header = command.header != nullptr ? *command.header : CommandHeader{},
                       .first_class = key_class_of(id),
                       .last_class = key_class_of(id),
                       .has_header = command.header != nullptr ? 1U : 0U,
                       .is_part = 1U};
  const std::span<const std::byte> head =
      is_part ? std::as_bytes(std::span(&part, 1)) : std::as_bytes(std::span(&part.header, 1));
  const RecordHead record{
      .bytes = static_cast<std::uint32_t>(head.size() + command.body.size()),
      .instance = static_cast<std::uint32_t>(batch.recipient.instance - cut.after),
      .key_class = raw(id),
      .kind = is_part ? RecordKind::kWrite : RecordKind::kCommand,
      .partitions = batch.recipient.partitions,
      .zero = 0};
  TailPiece& piece = cut.pieces[unit];
  std::byte* const payload = begin_record(piece.append(record.size()), record);
  std::ranges::copy(command.body, std::ranges::copy(head, payload).out);
  piece.bytes += record.size();
  weights_max_[unit] += executor_.caller().router().route({service_of(id), command.body}).growth;
  piece.weight_max = weights_max_[unit];
  context_.storage.last_seals[unit].lacks_summary = true;
  executor_.counters()[WorkerCounter::kStoredWhileWaiting].add();
}

}  // namespace annulus::statemachine
