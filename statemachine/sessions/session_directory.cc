#include "statemachine/sessions/session_directory.h"

#include <algorithm>
#include <utility>

#include "statemachine/batch/command_sequence.h"

namespace annulus::statemachine {
namespace {

std::uint64_t floor_reported_by(const CommandHeader& command) {
  const std::uint64_t sequence = write_name(command).sequence;
  return sequence - std::min<std::uint64_t>(command.acked_distance, sequence);
}

SessionMemory::Kind reservation_of(const SessionRecord& record) {
  return SessionMemory::kind_of(session_slot(record.id), record.window, record.reply_bytes);
}

void note_activity(SessionRecord& record, consensus::Instance activity) {
  if (activity != consensus::Instance{}) record.last_activity = raw(activity);
}

}  // namespace

SessionDirectory::SessionDirectory(const SessionOptions& options)
    : options_(options),
      memory_(options),
      piece_segments_(kSystemService, options.segment_bytes,
                      std::max(options.segments_max / 4, 1U)),
      long_commands_(piece_segments_, kLongCommandClass, options.segments_max / 4) {
  CHECK(options.sessions_max > 0 && options.sessions_max <= kSessionSlotsMax);
  records_.reserve(options.sessions_max);
}

bool SessionDirectory::accepts(std::span<const SessionRun> runs) const {
  return std::ranges::all_of(runs, [this](const SessionRun& run) {
    const SessionRecord* const record = find(run.session);
    if (record == nullptr || record->next == 0 || record->is_stopped()) return false;
    if (has_met_limit(*record)) return false;
    const std::uint64_t next = record->next + record->speculated;
    if (run.count == 0) return run.first <= next;
    return run.first == next && run.first < run.end() && run.unanswered <= record->window &&
           run.unanswered < run.end();
  });
}

void SessionDirectory::admit(std::span<const SessionRun> runs, consensus::Instance activity) {
  for (const SessionRun& run : runs) {
    if (run.count == 0) continue;
    SessionRecord& record = to_change(session_slot(run.session));
    const std::uint64_t speculated_end = record.next + record.speculated;
    record.next = std::max(record.next.get(), run.end());
    record.speculated =
        static_cast<std::uint32_t>(speculated_end - std::min(speculated_end, record.next.get()));
    raise_floor(record, run.floor());
    note_activity(record, activity);
  }
}

void SessionDirectory::speculate(std::span<const SessionRun> runs) {
  for (const SessionRun& run : runs) {
    if (run.count == 0) continue;
    SessionRecord& record = records_[session_slot(run.session)];
    const auto ahead = static_cast<std::uint32_t>(run.end() - record.next);
    record.speculated = std::max(record.speculated.get(), ahead);
  }
}

void SessionDirectory::cancel_speculation(std::span<const SessionRun> runs) {
  for (const SessionRun& run : runs) records_[session_slot(run.session)].speculated = 0;
}

Admission SessionDirectory::judge(const CommandHeader& write) {
  SessionRecord* const record = find_mutable(write.session);
  if (record == nullptr) return Admission::kNoSuchSession;
  const std::uint64_t sequence = write_name(write).sequence;
  raise_floor(*record, floor_reported_by(write));
  if (sequence < record->floor) return Admission::kStale;
  if (record->is_stopped()) return Admission::kNoSuchSession;
  if (sequence - record->floor >= record->window) return Admission::kBeyondWindow;
  if (was_executed(write.session, sequence)) return Admission::kRepeat;
  if (has_met_limit(*record)) return Admission::kNoSuchSession;
  return record->next != 0 && sequence > record->next ? Admission::kTooEarly : Admission::kExecute;
}

Admission SessionDirectory::admit(const CommandHeader& write, consensus::Instance activity) {
  if (const Admission admission = judge(write); admission != Admission::kExecute) return admission;
  SessionRecord& record = *find_mutable(write.session);
  const std::uint64_t sequence = write_name(write).sequence;
  if (record.next == 0) {
    executed_unordered_.emplace(write.session, sequence);
  } else {
    record.next = sequence + 1;
  }
  note_activity(record, activity);
  return Admission::kExecute;
}

bool SessionDirectory::was_executed(std::uint64_t session, std::uint64_t sequence) const {
  const SessionRecord* const record = find(session);
  if (record == nullptr || sequence < record->floor) return false;
  return record->next != 0 ? sequence < record->next
                           : executed_unordered_.contains({session, sequence});
}

bool SessionDirectory::has_reached(std::uint64_t session, std::uint64_t sequence) const {
  const SessionRecord* const record = find(session);
  return record == nullptr || record->next == 0 || record->next >= sequence ||
         record->is_stopped() || has_met_limit(*record);
}

void SessionDirectory::raise_floor(SessionRecord& record, std::uint64_t floor) {
  if (floor <= record.floor) return;
  record.floor = floor;
  floors_.raise(record.id, floor);
  if (!long_commands_.empty()) floors_raised_.push_back(record.id);
  if (record.next == 0) {
    executed_unordered_.erase(executed_unordered_.lower_bound({record.id, 0}),
                              executed_unordered_.lower_bound({record.id, floor}));
  } else if (record.next < floor && record.name == 0) {
    record.next = floor;
  }
}

void SessionDirectory::drop_stale_pieces() {
  for (const std::uint64_t session : floors_raised_) {
    if (const SessionRecord* record = find(session)) {
      long_commands_.drop_below(session, record->floor);
    }
  }
  floors_raised_.clear();
}

/// The lowest free slot follows from which sessions are open, so all replicas choose the same.
CommandStatus SessionDirectory::open(const SessionOpener& opener, const OpenSession& request,
                                     consensus::Instance instance, std::uint64_t& id, Rules rules) {
  id = opened_by(opener);
  if (id != 0) return CommandStatus::kOk;
  if (!memory_.is_possible(request.window, request.reply_bytes)) return CommandStatus::kRefused;
  const std::uint64_t slot = free_slots_.empty() ? records_.size() : *free_slots_.begin();
  if (slot == options_.sessions_max) return CommandStatus::kSessionsFull;
  const SessionRecord record{.id = make_session_id(ever_opened_ + 1, slot, opener, rules),
                             .opener_epoch = opener.epoch,
                             .opener_sequence = opener.sequence,
                             .opener_node = raw(opener.node),
                             .window = request.window,
                             .floor = 1,
                             .last_activity = raw(instance),
                             .speculated = 0,
                             .reply_bytes = request.reply_bytes,
                             .name = 0,
                             .next = request.ordered != 0 ? 1U : 0U};
  if (!memory_.reserve(reservation_of(record), long_commands_.segments())) {
    return CommandStatus::kSessionsFull;
  }
  ++ever_opened_;
  insert(record);
  id = record.id;
  return CommandStatus::kOk;
}

CommandStatus SessionDirectory::open_named(const SessionOpener& opener,
                                           const OpenNamedSession& request, std::string_view name,
                                           consensus::Instance instance, std::uint64_t& id,
                                           Rules rules) {
  CHECK(request.session.ordered == 1 && !name.empty() && name.size() <= kSessionNameBytesMax);
  id = opened_by(opener);
  if (id != 0) return CommandStatus::kOk;
  if (!memory_.is_possible(request.session.window, request.session.reply_bytes)) {
    return CommandStatus::kRefused;
  }
  const std::uint16_t place = names_.place_for(name);
  if (place == 0) return CommandStatus::kNoSpace;
  id = names_.holder_at(place);
  if (id != request.holder) return CommandStatus::kTryAgain;
  close(id);
  const CommandStatus status = open(opener, request.session, instance, id, rules);
  if (status != CommandStatus::kOk) return status;
  find_mutable(id)->name = place;
  names_.hold(place, name, id);
  return CommandStatus::kOk;
}

std::uint64_t SessionDirectory::last_executed(std::uint64_t session) const {
  const SessionRecord* const record = find(session);
  if (record == nullptr || record->name == 0) return 0;
  return names_.records()[record->name - 1U].number_below(record->next);
}

bool SessionDirectory::number_writes(std::uint64_t session, std::uint64_t first) {
  const SessionRecord* const record = find(session);
  if (record == nullptr || record->name == 0) return false;
  NameRecord& name = names_.at(record->name);
  name.number_before = name.number_below(record->next - 1);
  name.first_sequence = record->next;
  name.first_number = first;
  return true;
}

bool SessionDirectory::close_name(std::uint64_t session) {
  SessionRecord* const record = find_mutable(session);
  if (record == nullptr || record->name == 0) return false;
  names_.at(std::exchange(record->name, 0)) = {};
  return true;
}

std::optional<NamedRun> SessionDirectory::named_run(std::uint64_t session,
                                                    std::uint64_t first) const {
  const SessionRecord* const record = find(session);
  if (record == nullptr || record->name == 0) return std::nullopt;
  const NameRecord& name = names_.records()[record->name - 1U];
  return NamedRun{session, first, name.number_below(first + 1), name.number_below(first)};
}

void SessionDirectory::stop_name(const NamedRun& run, std::uint64_t sequence) {
  const SessionRecord* const record = find(run.session);
  CHECK(record != nullptr && record->name != 0 && run.first <= sequence && sequence < record->next);
  NameRecord& name = names_.at(record->name);
  name.number_before =
      sequence == run.first ? run.number_before : run.first_number + (sequence - 1 - run.first);
  name.first_sequence = NameRecord::kNoSequence;
}

bool SessionDirectory::has_met_limit(std::uint64_t session) const {
  const SessionRecord* const record = find(session);
  return record != nullptr && has_met_limit(*record);
}

void SessionDirectory::follow_founding(std::uint64_t founding) {
  if (std::exchange(names_.founding, founding) == founding) return;
  for (NameRecord& name : names_.records()) {
    if (name.holder == 0) continue;
    close(name.holder);
    name.holder = NameRecord::kNobody;
  }
}

void SessionDirectory::insert(const SessionRecord& record) {
  const std::uint32_t slot = session_slot(record.id);
  while (records_.size() <= slot) {
    free_slots_.insert(free_slots_.end(), static_cast<std::uint32_t>(records_.size()));
    records_.emplace_back();
  }
  free_slots_.erase(slot);
  to_change(slot) = record;
  openers_.emplace(opener_of(record), record.id);
  floors_.open(record.id, record.floor, record.reply_bytes);
}

std::uint64_t SessionDirectory::opened_by(const SessionOpener& opener) const {
  const auto found = openers_.find(opener);
  return found == openers_.end() ? 0 : found->second;
}

bool SessionDirectory::close(std::uint64_t session) {
  SessionRecord* const record = find_mutable(session);
  if (record == nullptr) return false;
  if (record->name != 0) {
    NameRecord& name = names_.at(record->name);
    CHECK(name.holder == session);
    name.number_before = name.number_below(record->next);
    name.first_sequence = NameRecord::kNoSequence;
  }
  constexpr std::uint64_t kEnd = ~std::uint64_t{0};
  long_commands_.drop_below(session, kEnd);
  executed_unordered_.erase(executed_unordered_.lower_bound({session, 0}),
                            executed_unordered_.upper_bound({session, kEnd}));
  openers_.erase(opener_of(*record));
  memory_.release(reservation_of(*record));
  floors_.close(session);
  free_slots_.insert(session_slot(session));
  *record = {};
  return true;
}

bool SessionDirectory::expire(std::uint64_t session, consensus::Instance last_activity) {
  const SessionRecord* const record = find(session);
  return record != nullptr && record->last_activity == raw(last_activity) && close(session);
}

bool SessionDirectory::keep_alive(const CommandHeader& command, consensus::Instance instance) {
  SessionRecord* const record = find_mutable(command.session);
  if (record == nullptr) return false;
  raise_floor(*record, floor_reported_by(command));
  record->last_activity = raw(instance);
  return true;
}

CommandStatus SessionDirectory::add_piece(const CommandHeader& write, const PieceHead& head,
                                          std::span<const std::byte> piece,
                                          consensus::Instance activity) {
  SessionRecord* const record = find_mutable(write.session);
  if (record == nullptr) return CommandStatus::kNoSuchSession;
  raise_floor(*record, floor_reported_by(write));
  const std::uint64_t sequence = write_name(write).sequence;
  if (sequence < record->floor) return CommandStatus::kStaleSequence;
  if (sequence - record->floor >= record->window) return CommandStatus::kMalformed;
  if (was_executed(write.session, sequence)) return CommandStatus::kStaleSequence;
  long_commands_.limit_segments(memory_.segments_left());
  const CommandStatus status = long_commands_.add(write.session, sequence, head, piece);
  if (status == CommandStatus::kOk) note_activity(*record, activity);
  return status;
}

void SessionDirectory::freeze() {
  frozen_next_ = 0;
  frozen_end_ = static_cast<std::uint32_t>(records_.size());
}

bool SessionDirectory::next_frozen(SessionRecord& record) {
  if (frozen_next_ == frozen_end_) return false;
  const auto changed = frozen_.extract(frozen_next_);
  record = changed ? changed.mapped() : records_[frozen_next_];
  record.speculated = 0;
  ++frozen_next_;
  return true;
}

void SessionDirectory::absorb(const SessionDirectory& other) {
  for (const SessionRecord& theirs : other.records_) {
    SessionRecord* const record = find_mutable(theirs.id);
    if (record == nullptr) continue;
    record->next = std::max(record->next.get(), theirs.next.get());
    raise_floor(*record, theirs.floor);
  }
  for (const CommandName& write : other.executed_unordered_) restore_executed(write);
  // All partitions keep the pieces of a long command, but only its own hears that it was executed.
  const auto drop_finished = [this] {
    std::vector<CommandName> finished;
    long_commands_.for_each([&](std::uint64_t session, std::uint64_t sequence) {
      const SessionRecord* const record = find(session);
      if (record == nullptr || sequence < record->floor || was_executed(session, sequence)) {
        finished.emplace_back(session, sequence);
      }
    });
    for (const auto& [session, sequence] : finished) long_commands_.drop(session, sequence);
  };
  floors_raised_.clear();
  drop_finished();
  long_commands_.absorb(other.long_commands_);
  drop_finished();
}

void SessionDirectory::clear(std::uint64_t ever_opened) {
  for (const SessionRecord& record : records_) {
    if (record.id != 0) floors_.close(record.id);
  }
  records_.clear();
  free_slots_.clear();
  openers_.clear();
  executed_unordered_.clear();
  floors_raised_.clear();
  memory_.clear();
  names_ = {};
  piece_segments_.clear();
  long_commands_.reset();
  ever_opened_ = ever_opened;
}

bool SessionDirectory::restore(const SessionRecord& record) {
  const std::uint32_t slot = session_slot(record.id);
  const bool is_free = slot >= records_.size() || records_[slot].id == 0;
  const bool sound = record.id != 0 && slot < options_.sessions_max && record.speculated == 0 &&
                     memory_.is_possible(record.window, record.reply_bytes) &&
                     opened_by(opener_of(record)) == 0;
  if (record.name != 0 && (record.next == 0 || names_.holder_at(record.name) != record.id)) {
    return false;
  }
  if (!is_free || !sound || !memory_.restore_session(reservation_of(record))) return false;
  insert(record);
  return true;
}

bool SessionDirectory::restore_executed(const CommandName& write) {
  const SessionRecord* const record = find(write.first);
  if (record == nullptr) return false;
  if (record->next == 0 && write.second >= record->floor) executed_unordered_.insert(write);
  return true;
}

bool SessionDirectory::restore_pieces(std::span<const std::byte> segment) {
  if (!piece_segments_.verify(segment)) return false;
  const std::optional<SegmentId> id = piece_segments_.install(segment);
  return id && long_commands_.adopt(*id);
}

}  // namespace annulus::statemachine
