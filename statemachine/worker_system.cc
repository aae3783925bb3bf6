// The engine's own commands: sessions, atomic groups over several services, and bodies that come in
// pieces.
#include <algorithm>
#include <cstring>

#include "statemachine/conditional_group.h"
#include "statemachine/worker.h"

namespace annulus::statemachine {

using Admission = SessionTable::Admission;

namespace {

/// The body as a T, if it is one: exact size, and `zero` bytes of its head zero.
template <typename T>
const T* body_as(const Command& command) {
  if (command.body.size() != sizeof(T)) return nullptr;
  return reinterpret_cast<const T*>(command.body.data());
}

bool zero(const SystemHead& head) { return head.zero == decltype(head.zero){}; }

}  // namespace

void Worker::run_system(std::uint32_t index) {
  const Command& command = commands_[index];
  const auto kind =
      static_cast<SystemCommand>(command.body.empty() ? std::byte{0} : command.body[0]);
  if (saver_ != nullptr && command.header->flags == 0) note_saved(command);
  if (command.header->flags == 0) speculation_.forget();
  if (kind == SystemCommand::kAtomic) return run_atomic(index);
  if (kind == SystemCommand::kLong && command.header->flags == 0) return run_long(index);
  if (const LimitCommand* const limit = limits_.parse(command)) return run_limit(index, *limit);
  CommandStatus status = CommandStatus::kMalformed;
  std::span<const std::byte> bytes;
  if (command.header->flags != 0) {
    // None of these can be a read.
  } else if (kind == SystemCommand::kOpenSession) {
    status = open_session(command, bytes);
    if (limits_.awaited()) {
      answer_lacks_ = true;  // its client asks again
      return idle_.proposal().repeat_now();
    }
  } else if (kind == SystemCommand::kCloseSession) {
    status = end_session(command, false);
  } else if (kind == SystemCommand::kExpireSession) {
    status = end_session(command, true);
  } else if (kind == SystemCommand::kKeepAlive) {
    const auto* body = body_as<SystemHead>(command);
    if (body != nullptr && zero(*body)) {
      sessions_.acknowledge(*command.header);
      status = sessions_.keep_alive(command.header->session, current_.instance)
                   ? CommandStatus::kOk
                   : CommandStatus::kNoSuchSession;
    }
  } else if (kind == SystemCommand::kPiece) {
    status = keep_piece(command);
  } else if (kind == SystemCommand::kDivide && command.header->session == 0) {
    status = CommandStatus::kOk;  // of other replicas' partitions, or done before
  }
  if (status == CommandStatus::kMalformed) counters_[WorkerCounter::kMalformedCommands].add();
  reply(index, status, bytes);
}

CommandStatus Worker::open_session(const Command& command, std::span<const std::byte>& reply) {
  const auto* body = body_as<OpenSession>(command);
  if (body == nullptr || body->ordered > 1 || command.header->session != 0) {
    return CommandStatus::kMalformed;
  }
  const SessionOpener opener{consensus::NodeId{current_.header->proposer.get()},
                             current_.header->epoch, command.header->sequence};
  std::uint64_t id = 0;
  const std::uint32_t before = sessions_.count();
  const CommandStatus status = sessions_.open(opener, body->window, body->reply_bytes,
                                              current_.instance, id, body->ordered != 0);
  if (status != CommandStatus::kOk) {
    counters_[WorkerCounter::kSessionsRefused].add();
    return status;
  }
  counters_[WorkerCounter::kSessionsOpened].add(sessions_.count() - before);
  opened_id_ = id;
  reply = std::as_bytes(std::span{&opened_id_, 1});
  return status;
}

CommandStatus Worker::end_session(const Command& command, bool expire) {
  const auto* body = body_as<CloseSession>(command);
  if (body == nullptr || !zero(body->head) || (!expire && body->last_activity != 0)) {
    return CommandStatus::kMalformed;
  }
  if (expire) {
    const consensus::Instance seen{body->last_activity.get()};
    if (!sessions_.expire(body->session, seen)) return CommandStatus::kRefused;
    counters_[WorkerCounter::kSessionsExpired].add();
    return CommandStatus::kOk;
  }
  if (!sessions_.close(body->session)) return CommandStatus::kNoSuchSession;
  counters_[WorkerCounter::kSessionsClosed].add();
  return CommandStatus::kOk;
}

void Worker::run_atomic(std::uint32_t index) {
  const Command& command = commands_[index];
  const CommandHeader& header = *command.header;
  std::span<const std::byte> bytes;
  if ((header.flags & ~kReadOnly) != 0) {
    counters_[WorkerCounter::kMalformedCommands].add();
    return reply(index, CommandStatus::kMalformed, {});
  }
  if ((header.flags & kReadOnly) != 0) {
    if (!current_.replying) {
      counters_[WorkerCounter::kReadsSkipped].add();
      return;
    }
    if (!sessions_.in_order(header)) return refuse(index, Admission::kTooEarly);
    const CommandStatus status = execute_atomic(command.body, true, bytes);
    return reply(index, status, bytes);
  }
  run_once(
      index, [&] { return execute_atomic(command.body, false, bytes); }, bytes);
}

/// Executes a command of a session unless it was before. `execute` returns its status, and leaves
/// its reply in `bytes`.
template <typename Execute>
void Worker::run_once(std::uint32_t index, Execute&& execute,
                      const std::span<const std::byte>& bytes) {
  const CommandHeader& header = *commands_[index].header;
  const auto admitted = sessions_.admit(header, activity(current_));
  if (admitted.admission == Admission::kRepeat) {
    counters_[WorkerCounter::kRepeated].add();
    return reply(index, admitted);
  }
  if (admitted.admission != Admission::kExecute) return refuse(index, admitted.admission);
  const CommandStatus status = execute();
  sessions_.record(admitted.place, header.session, status, bytes);
  reply(index, status, bytes);
}

void Worker::run_limit(std::uint32_t index, const LimitCommand& body) {
  if (limits_.is_barrier(commands_[index])) give_up_copies();
  const bool own =
      current_.header->proposer == raw(options_.node) && current_.header->epoch == options_.epoch;
  std::span<const std::byte> bytes;
  const auto execute = [&] { return limits_.execute(body, own, bytes); };
  if (body.action == LimitAction::kRequest) return run_once(index, execute, bytes);
  reply(index, execute(), {});
}

CommandStatus Worker::keep_piece(const Command& command) {
  PieceHead head;
  if (command.body.size() <= sizeof head) return CommandStatus::kMalformed;
  std::memcpy(&head, command.body.data(), sizeof head);
  if (head.zero != decltype(head.zero){}) return CommandStatus::kMalformed;
  counters_[WorkerCounter::kPieces].add();
  return sessions_.add_piece(*command.header, head, command.body.subspan(sizeof head),
                             activity(current_));
}

void Worker::run_long(std::uint32_t index) {
  std::span<const std::byte> bytes;
  run_once(
      index, [&] { return execute_long(commands_[index], bytes); }, bytes);
  drop_long(*commands_[index].header);
}

void Worker::drop_long(const CommandHeader& header) {
  if (sessions_.awaits_earlier(header) || DEFECT(kLongCommandLeft)) return;
  sessions_.long_commands().drop(header.session, header.sequence);
}

/// The command that came in pieces, and whose it is. Empty if it is none, or pieces are missing.
std::span<const std::byte> Worker::gather(const Command& command, std::uint8_t& service_id) {
  const auto* head = body_as<LongHead>(command);
  const bool possible = head != nullptr && head->zero == decltype(head->zero){} &&
                        head->total != 0 && head->total <= kBodyBytesMax &&
                        (head->service == kSystemService || service(head->service) != nullptr);
  if (!possible) return {};
  const std::span<std::byte> body{long_body_.mutable_data(), head->total.get()};
  service_id = head->service;
  const CommandHeader& header = *command.header;
  const bool whole = sessions_.long_commands().gather(header.session, header.sequence, body);
  return whole ? body : std::span<std::byte>();
}

/// None: it is one of the engine's own, or malformed.
std::optional<Worker::Parts> Worker::parts_of(const Command& command) {
  std::uint8_t service_id = command.header->service;
  std::span<const std::byte> body = command.body;
  const auto is = [&body](SystemCommand kind) {
    return !body.empty() && body[0] == static_cast<std::byte>(kind);
  };
  if (service_id == kSystemService && is(SystemCommand::kLong)) body = gather(command, service_id);
  if (service_id != kSystemService) {
    parts_[0] = {service_id, body};
    return service(service_id) == nullptr || body.empty() ? std::optional<Parts>() : Parts{1};
  }
  Parts parts;
  if (!is(SystemCommand::kAtomic) || !parse_atomic(body, parts_, parts.count)) return {};
  const auto& head = *reinterpret_cast<const AtomicHead*>(body.data());
  parts.conditional = conditional(head);
  parts.all_or_nothing = all_or_nothing(head);
  const bool known =
      std::all_of(parts_.begin(), parts_.begin() + parts.count,
                  [this](const AtomicCommand& part) { return service(part.service) != nullptr; });
  return known ? parts : std::optional<Parts>();
}

CommandStatus Worker::execute_long(const Command& command, std::span<const std::byte>& reply) {
  std::uint8_t service_id = 0;
  const std::span<const std::byte> body = gather(command, service_id);
  if (body.empty()) {
    counters_[WorkerCounter::kMalformedCommands].add();
    return CommandStatus::kMalformed;
  }
  counters_[WorkerCounter::kLongCommands].add();
  if (service_id == kSystemService) {
    if (body[0] == static_cast<std::byte>(SystemCommand::kAtomic)) {
      return execute_atomic(body, false, reply);
    }
    counters_[WorkerCounter::kMalformedCommands].add();
    return CommandStatus::kMalformed;
  }
  run_[0] = {nullptr, body};
  replies_.clear();
  service(service_id)->execute({run_.data(), 1}, replies_);
  CHECK(replies_.count() == 1);
  counters_[WorkerCounter::kRuns].add();
  counters_[WorkerCounter::kExecuted].add();
  reply = replies_.bytes(replies_.entries()[0]);
  return replies_.entries()[0].status;
}

CommandStatus Worker::execute_atomic(std::span<const std::byte> body, bool read_only,
                                     std::span<const std::byte>& reply) {
  std::uint32_t count = 0;
  bool well_formed = parse_atomic(body, parts_, count);
  for (std::uint32_t i = 0; well_formed && i < count; ++i) {
    well_formed = service(parts_[i].service) != nullptr &&
                  (!read_only || reads_only(parts_[i].service, parts_[i].body));
  }
  if (!well_formed) {
    counters_[WorkerCounter::kMalformedCommands].add();
    return CommandStatus::kMalformed;
  }
  counters_[WorkerCounter::kAtomicGroups].add();
  const auto& head = *reinterpret_cast<const AtomicHead*>(body.data());
  if (all_or_nothing(head) && !read_only && !limits_.has_room_for(std::span{parts_}.first(count))) {
    give_up_copies();  // recovery from such a copy would execute the parts
    return CommandStatus::kNoSpace;
  }
  const bool asks = conditional(head);
  std::uint32_t used = 0;
  for (std::uint32_t first = 0; first < count;) {
    const std::uint8_t id = parts_[first].service;
    const std::uint32_t most = asks && first == 0 ? 1 : kGroupMax;
    std::uint32_t end = first;
    while (end < count && end - first < most && parts_[end].service == id) ++end;
    execute_parts(id, std::span{parts_}.subspan(first, end - first), count - first, used);
    if (asks && first == 0 && replies_.entries()[0].status != CommandStatus::kOk) {
      return CommandStatus::kRefused;
    }
    first = end;
  }
  reply = atomic_scratch_.bytes().first(used);
  return CommandStatus::kOk;
}

/// Appends the replies of a stretch of parts for one service to the group's reply, as far as they
/// leave room for the heads of all `parts_left`, these included.
void Worker::execute_parts(std::uint8_t id, std::span<const AtomicCommand> parts,
                           std::uint32_t parts_left, std::uint32_t& used) {
  for (std::size_t i = 0; i < parts.size(); ++i) run_[i] = {nullptr, parts[i].body};
  replies_.clear();
  service(id)->execute({run_.data(), parts.size()}, replies_);
  CHECK(replies_.count() == parts.size());
  counters_[WorkerCounter::kRuns].add();
  counters_[WorkerCounter::kExecuted].add(parts.size());
  for (const Replies::Entry& part : replies_.entries()) {
    const auto bytes = replies_.bytes(part);
    const std::uint32_t room = options_.reply_bytes_max - used -
                               parts_left * static_cast<std::uint32_t>(sizeof(ReplyEntry));
    const bool fits = padded(part.bytes) <= room;
    std::byte* place = atomic_scratch_.mutable_data() + used;
    const ReplyEntry entry{
        0, static_cast<std::uint8_t>(fits ? part.status : CommandStatus::kReplyDropped), 0,
        fits ? part.bytes : 0};
    std::memcpy(place, &entry, sizeof entry);
    used += static_cast<std::uint32_t>(sizeof entry);
    if (fits && part.bytes != 0) {
      std::memset(place + sizeof entry + padded(part.bytes) - 8, 0, 8);
      std::memcpy(place + sizeof entry, bytes.data(), bytes.size());
      used += padded(part.bytes);
    }
    --parts_left;
  }
}

}  // namespace annulus::statemachine
