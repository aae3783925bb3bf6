// Answers that the session table gets later than their commands, while a replica recovers.
#include "statemachine/session_table.h"

namespace annulus::statemachine {

AnswerPlace SessionTable::place_of(const CommandHeader& command) const {
  SessionRecord* record = find(command.session);
  if (record == nullptr) return {};
  WindowEntry& entry = entry_of(*record, command.sequence);
  const bool waits = entry.sequence == command.sequence &&
                     static_cast<EntryState>(entry.state) == EntryState::kPutOff;
  return waits ? AnswerPlace{&entry, record->reply_bytes} : AnswerPlace{};
}

SessionTable::Admitted SessionTable::record_as(const CommandHeader& command,
                                               const AnswerPlace& place,
                                               const SessionTable& later) {
  SessionRecord* record = later.find(command.session);
  const WindowEntry* known = record == nullptr ? nullptr : &entry_of(*record, command.sequence);
  if (known == nullptr || known->sequence != command.sequence ||
      !answered(static_cast<EntryState>(known->state))) {
    this->record(place, command.session, CommandStatus::kReplyDropped, {});
    return answer(*place.entry);
  }
  WindowEntry& entry = *place.entry;
  std::memcpy(static_cast<void*>(&entry), known, sizeof entry + padded(known->bytes));
  recorded_[0].hashes[class_of(command.session)].add(entry.hash);
  return answer(entry);
}

Status SessionTable::take_answers(std::span<const std::byte> segment) {
  const auto damaged = [] {
    return Error{"a segment of sessions does not fit those that are here"};
  };
  if (segment.size() < kSessionRecordsAt) return damaged();
  const std::uint32_t size =
      reinterpret_cast<const SessionSegmentHeader*>(&segment[sizeof(SegmentHeader)])->record_bytes;
  if (size < sizeof(SessionRecord)) return damaged();
  for (std::size_t at = kSessionRecordsAt; at + size <= segment.size(); at += size) {
    SessionRecord* const record = find(reinterpret_cast<const SessionRecord*>(&segment[at])->id);
    if (record == nullptr) continue;
    const std::size_t each = record->entry_bytes;
    if (sizeof *record + record->window * each > size) return damaged();
    for (std::uint32_t i = 0; i < record->window; ++i) {
      WindowEntry& entry = entry_of(*record, i);
      if (EntryState{entry.state} != EntryState::kPutOff) continue;
      const auto& known =
          *reinterpret_cast<const WindowEntry*>(&segment[at + sizeof *record + i * each]);
      const bool same = known.sequence == entry.sequence && known.bytes <= record->reply_bytes;
      if (!same || !answered(EntryState{known.state})) return damaged();
      std::memcpy(static_cast<void*>(&entry), &known, each);
      class_hashes_[class_of(record->id)].add(entry.hash);
    }
  }
  return {};
}

}  // namespace annulus::statemachine
