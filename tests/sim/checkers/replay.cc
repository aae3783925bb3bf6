#include "tests/sim/checkers/replay.h"

#include <algorithm>
#include <bit>
#include <cstdlib>
#include <cstring>

#include "consensus/membership/membership.h"
#include "statemachine/batch.h"
#include "statemachine/batch/batch_index.h"
#include "statemachine/batch/stream_reads.h"
#include "statemachine/batch/write_id.h"
#include "tests/history/body_reader.h"
#include "tests/sim/cluster/cluster_plan.h"

namespace annulus::sim {

using statemachine::BatchHeader;
using statemachine::CloseSession;
using statemachine::CommandHeader;
using statemachine::LongHead;
using statemachine::PieceHead;
using statemachine::SystemCommand;

namespace {

/// For a transaction or a command of the key-value store, as in DivideState::borders.
std::uint64_t borders_between_keys(const statemachine::PartitionMap& map,
                                   const Operation& command) {
  std::uint64_t partitions = 0;
  const auto add = [&](const std::string& key, const std::string& /*value*/) {
    const Draw read = to_draw(statemachine::kv::KvOp::kExist, {key});
    partitions |= std::uint64_t{1} << map.place(kKvService, as_bytes(read.body));
  };
  const Bytes body = as_bytes(command.body);
  if (command.service == statemachine::kSystemService) {
    partitions = raw(map.layout().needs(command.service, body).partitions);
  } else if (RedisRequest::is_one(body)) {
    for (const std::string& key : RedisRequest(body).keys()) add(key, {});
  } else {
    for_items(body, add);
  }
  return 2 * (std::bit_floor(partitions) - (std::uint64_t{1} << std::countr_zero(partitions)));
}

/// The number in the first "<client.number>" of a body, or 0. Binary fields may hold a '<', too.
std::uint64_t writer_in(const std::string& body) {
  for (std::size_t at = body.find('<'); at != std::string::npos; at = body.find('<', at + 1)) {
    if (at + 3 >= body.size() || body[at + 2] != '.') continue;
    char* end = nullptr;
    const std::uint64_t writer = std::strtoull(body.c_str() + at + 3, &end, 10);
    if (*end == '>') return writer;
  }
  return 0;
}

}  // namespace

Replay::Replay(const History& history,
               const std::map<std::uint64_t, std::uint32_t>& client_of_epoch,
               statemachine::PartitionMap* map, Failure& failure)
    : history_(history),
      client_of_epoch_(client_of_epoch),
      failure_(failure),
      map_(map),
      placement_(map),
      credit_(map),
      writes_keep_alive_(map == nullptr || map->layout().has_slices()) {
  for (const Recorded& recorded : history.operations) {
    Operation operation = recorded.operation;
    // Its session was gone: it must not be executed, which run_command() sees to.
    if (operation.returned != kNever && operation.outcome.status == CommandStatus::kStaleSequence) {
      failure.set("T9: below its session's floor, though its client waits for it: " +
                  describe(operation));
    }
    if (operation.outcome.status == CommandStatus::kNoSuchSession ||
        operation.outcome.status == CommandStatus::kStaleSequence) {
      operation.returned = kNever;
    }
    if (recorded.stale_as_of != 0) operation.returned = kNever;  // judged by itself
    using statemachine::PartitionMap;
    const std::uint32_t place =
        map == nullptr ? 0 : map->place(operation.service, as_bytes(operation.body));
    of_several_ += place == PartitionMap::kSeveral;
    operations_.push_back(std::move(operation));
  }
}

/// What needs keys of several partitions that lie apart is refused, and has no part in the order:
/// whatever it changed would show in what others read.
void Replay::expect_refused(Operation& operation, CommandStatus status) {
  ++refused_by_partitions_;
  const bool known = operation.returned != kNever && operation.reply_known;
  if (known && operation.outcome != Outcome{status, ""}) {
    failure_.set("partitions: not refused, though it needs several: " + describe(operation));
  }
  operation.returned = kNever;
}

bool Replay::Command::system() const {
  return service == statemachine::kSystemService &&
         (body.empty() || body[0] != static_cast<char>(SystemCommand::kAtomic));
}

/// Puts the bodies together that came in pieces.
void Replay::gather_long(const std::vector<DeliveryChecker::Chosen>& order) {
  for (const DeliveryChecker::Chosen& value : order) {
    if (!value.known) continue;
    for (const Command& command : commands_of(value)) {
      PieceHead head;
      if (!command.system() || command.body.size() <= sizeof head) continue;
      std::memcpy(&head, command.body.data(), sizeof head);
      if (head.kind != static_cast<std::uint8_t>(SystemCommand::kPiece)) continue;
      std::string& body = long_bodies_[{command.session, command.sequence}];
      body.resize(head.total);
      body.replace(std::size_t{head.index} * head.piece_bytes, command.body.size() - sizeof head,
                   command.body, sizeof head);
    }
  }
}

void Replay::run(const std::vector<DeliveryChecker::Chosen>& order) {
  gather_long(order);
  for (const DeliveryChecker::Chosen& value : order) {
    if (!value.known) continue;
    for (const Command& command : commands_of(value)) find_log(command);
  }
  match_unnamed_sessions(order);
  give_up_unnamed_sessions();
  for (std::uint64_t i = 0; i < order.size() && !failure_.failed(); ++i) {
    if (order[i].known) run_value(i, order[i]);
  }
}

std::vector<Replay::Command> Replay::commands_of(const DeliveryChecker::Chosen& value) {
  std::vector<Command> commands;
  if (value.value.membership()) return commands;
  std::string bytes = value.bytes;
  if (const std::span packed = std::as_bytes(std::span(value.bytes));
      statemachine::BatchUnpacker::packed(packed)) {
    const dataplane::Slice whole = unpacker_.unpack(packed);
    bytes.assign(reinterpret_cast<const char*>(whole.bytes().data()), whole.size());
  }
  BatchHeader header;
  if (bytes.size() < sizeof header) return commands;
  std::memcpy(&header, bytes.data(), sizeof header);
  if (header.version != statemachine::kBatchVersion &&
      header.version != statemachine::kIndexedBatchVersion)
    return commands;
  std::size_t at = sizeof header;
  for (std::uint32_t i = 0; i < header.count; ++i) {
    CommandHeader wire;
    CHECK(at + sizeof wire <= bytes.size());
    std::memcpy(&wire, bytes.data() + at, sizeof wire);
    commands.push_back({wire.session, wire.sequence, wire.acked_distance, wire.service, wire.flags,
                        bytes.substr(at + sizeof wire, wire.bytes)});
    at += statemachine::command_bytes(wire.bytes);
    // A positioned read is judged like those that no ordered batch carries, and the gateways have
    // their own ledger.
    if (wire.service == kOrderService ||
        (commands.back().read_only() && wire.acked_distance >= statemachine::kAtOrBeforePosition)) {
      commands.pop_back();
      continue;
    }
    // A long command stands for the body that was gathered for it.
    Command& command = commands.back();
    LongHead head;
    if (!command.system() || command.body.size() != sizeof head) continue;
    std::memcpy(&head, command.body.data(), sizeof head);
    if (head.kind != static_cast<std::uint8_t>(SystemCommand::kLong)) continue;
    const auto body = long_bodies_.find({command.session, command.sequence});
    if (body == long_bodies_.end()) continue;
    command.service = head.service;
    command.body = body->second;
  }
  return commands;
}

void Replay::run_value(std::uint64_t instance, const DeliveryChecker::Chosen& value) {
  if (value.value.membership()) {
    const consensus::Versions versions = consensus::versions_in(as_bytes(value.bytes));
    if (!consensus::Rules{feature_level_}.has_redis_commands() &&
        versions.rules().has_redis_commands())
      redis_from_ = instance;
    feature_level_ = std::max(feature_level_, versions.level());
  }
  const auto client = client_of_epoch_.find(value.value.id.epoch);
  for (const Command& command : commands_of(value)) {
    if (command.system()) {
      run_system(instance, command, value.first_delivered);
    } else if (client == client_of_epoch_.end()) {
      failure_.set("integrity: a command from nobody at instance " + std::to_string(instance));
    } else if (command.read_only() || !placement_.skips_writes(value.value.mask)) {
      const CreditModel::Fate fate = pass_credit(instance, command, value);
      waits_for_credit_ += fate == CreditModel::Fate::kWaits ? 1 : 0;
      if (fate == CreditModel::Fate::kWaits) continue;
      run_command(client->second, instance, command, value.first_delivered, fate);
    }
  }
}

CreditModel::Fate Replay::pass_credit(std::uint64_t instance, const Command& write,
                                      const DeliveryChecker::Chosen& value) {
  Session& session = sessions_[write.session];
  if (write.read_only() || session.closed) return CreditModel::Fate::kExecuted;
  raise_floor(session, write, instance, value.first_delivered);
  const statemachine::WriteName name{write.session, write.sequence};
  CreditModel::Fate fate = CreditModel::Fate::kExecuted;
  if (placement_.is_divided() && consensus::Rules{feature_level_}.has_shared_credit() &&
      contains(value.value.mask, consensus::first_partitions(map_->partitions()))) {
    if (write.sequence > session.next) credit_.credit().hold_back(name, session.next);
    if (write.sequence == session.next) {
      fate = credit_.judge(name, {write.service, as_bytes(write.body)}, placement_.borders());
    }
  }
  // run_command() passes over such a session, but its writes spend credit once, too.
  if (session.log == kUnknownLog && write.sequence == session.next &&
      fate != CreditModel::Fate::kWaits) {
    ++session.next;
  }
  return fate;
}

void Replay::raise_floor(Session& session, const Command& command, std::uint64_t instance,
                         Nanos delivered) {
  session.floor = std::max(session.floor,
                           command.sequence - std::min(command.acked_distance, command.sequence));
  go_on(session, session.floor, instance, delivered);
}

/// Reads may be answered from here on that came before what they were to see, though their clients
/// sent them again.
void Replay::go_on(Session& session, std::uint64_t next, std::uint64_t instance, Nanos delivered) {
  session.next = std::max(session.next, next);
  std::erase_if(session.reads_waiting, [&](const auto& read) {
    if (read.first > session.next) return false;
    placed_.push_back({read.second, delivered});
    placed_at_.push_back(instance);
    return true;
  });
}

void Replay::run_system(std::uint64_t instance, const Command& command, Nanos delivered) {
  const auto kind = static_cast<SystemCommand>(command.body[0]);
  if (kind == SystemCommand::kDivide) {
    placement_.on_division(
        *reinterpret_cast<const statemachine::DivideState*>(command.body.data()));
  }
  if (kind == SystemCommand::kTagRules) run_tag_command(instance, command, delivered);
  if (kind == SystemCommand::kLimit) run_limit(command);
  if (kind == SystemCommand::kCredit) {
    credit_.credit().take(
        *reinterpret_cast<const statemachine::CreditReport*>(command.body.data()));
  }
  if (kind == SystemCommand::kKeepAlive || kind == SystemCommand::kPiece) {
    Session& session = sessions_[command.session];
    raise_floor(session, command, instance, delivered);
    const bool refused =
        command.sequence < session.floor || session.executed.contains(command.sequence);
    if (kind == SystemCommand::kPiece && (refused || !writes_keep_alive_))
      return;  // no sign of life
    session.last_activity = instance;
  } else if (kind == SystemCommand::kCloseSession || kind == SystemCommand::kExpireSession) {
    CloseSession close;
    CHECK(command.body.size() == sizeof close);
    std::memcpy(&close, command.body.data(), sizeof close);
    Session& session = sessions_[close.session];
    session.closed |= kind == SystemCommand::kCloseSession ||
                      session.last_activity == 0 ||  // opened and never used
                      session.last_activity == close.last_activity;
    // What its reads waited for is refused from now on.
    if (session.closed) go_on(session, ~std::uint64_t{0}, instance, delivered);
  }
}

void Replay::run_tag_command(std::uint64_t instance, const Command& command, Nanos delivered) {
  if (command.session != 0) {
    Session& session = sessions_[command.session];
    raise_floor(session, command, instance, delivered);
    if (session.closed || command.sequence != session.next) return;
    ++session.next;
    session.last_activity = instance;
  }
  placement_.on_tag_command(as_bytes(command.body), command.session == 0);
}

bool Replay::crosses_border(const Operation& operation) const {
  return map_ != nullptr &&
         map_->place(operation.service, as_bytes(operation.body)) ==
             statemachine::PartitionMap::kNowhere &&
         (borders_between_keys(*map_, operation) & placement_.borders()) != 0;
}

/// The limit of a service is the least that any replica has reported last.
void Replay::run_limit(const Command& command) {
  statemachine::LimitCommand report;
  CHECK(command.body.size() == sizeof report);
  std::memcpy(&report, command.body.data(), sizeof report);
  if (report.service == kOrderService) return;
  auto& reports = reports_[report.service];
  if (report.action == statemachine::LimitAction::kInitialize && !reports.empty()) return;
  reports[report.replica] = report.bytes;
  std::uint64_t least = report.bytes;
  for (const auto& [replica, bytes] : reports) least = std::min(least, bytes);
  if (!limits_) limits_.emplace();
  (report.service == kKvService ? limits_->kv : limits_->btree) = least;
}

/// A written value names its writer, and so the log that a session's commands belong to.
void Replay::find_log(const Command& command) {
  if (command.system() || command.read_only()) return;
  Session& session = sessions_[command.session];
  if (session.log != kUnknownLog) return;
  const std::uint64_t writer = writer_in(command.body);
  if (writer == 0 || writer > history_.writers.size() || history_.writers[writer - 1] == 0) return;
  session.log = history_.operations[history_.writers[writer - 1] - 1].log;
}

/// Its id, if it is what was sent under this name; else 0.
std::uint64_t Replay::operation_of(std::uint64_t log, const Command& command) const {
  const SessionLog& sent = history_.sessions[log];
  std::uint64_t id = 0;
  if (!sent.has_write_ids) {
    id = sent.find(command.sequence, command.acked_distance, command.read_only());
  } else if (!command.read_only()) {
    const auto found =
        sent.by_write_id.find(statemachine::write_id_of(command.session, command.sequence));
    id = found != sent.by_write_id.end() ? found->second : write_of_crashed(log, command);
  }
  return id != 0 && operations_[id - 1].body == command.body ? id : 0;
}

/// A client that has crashed has not learned the ids of its last writes. They got their sequences
/// in the order in which they were submitted.
std::uint64_t Replay::write_of_crashed(std::uint64_t log, const Command& command) const {
  std::map<std::uint64_t, std::uint64_t>& named = writes_of_crashed_[{log, command.session}];
  if (named.contains(command.sequence)) return named[command.sequence];
  for (const std::uint64_t id : history_.sessions[log].writes) {
    if (history_.operations[id - 1].has_completed || operations_[id - 1].body != command.body)
      continue;
    const auto is_it = [id](const auto& each) { return each.second == id; };
    if (std::ranges::none_of(named, is_it)) return named[command.sequence] = id;
  }
  return 0;
}

/// Such a read is judged like those that no ordered batch carries.
bool Replay::is_unlisted_read(std::uint64_t log, const Command& command) const {
  if (!history_.sessions[log].has_write_ids || operation_of(log, command) != 0) return false;
  return std::ranges::any_of(history_.operations, [&](const Recorded& each) {
    return each.log == log && each.read_only && each.operation.body == command.body;
  });
}

/// The write that names a session's writer may be lost, and only one that does not be ordered: then
/// the log is the one of this client that has the very same commands, if there is just one.
void Replay::match_unnamed_sessions(const std::vector<DeliveryChecker::Chosen>& order) {
  std::map<std::uint64_t, std::set<std::uint64_t>> candidates;  // logs, by session
  std::set<std::uint64_t> named;
  for (const auto& [id, session] : sessions_) named.insert(session.log);
  const auto matches = [&](std::uint64_t log, std::uint32_t client, const Command& command) {
    return history_.sessions[log].client == client &&
           (operation_of(log, command) != 0 || is_unlisted_read(log, command));
  };
  for (const DeliveryChecker::Chosen& value : order) {
    const auto client = client_of_epoch_.find(value.value.id.epoch);
    if (!value.known || client == client_of_epoch_.end()) continue;
    for (const Command& command : commands_of(value)) {
      // A queued read has no session.
      if (command.system() || command.session == 0) continue;
      if (sessions_[command.session].log != kUnknownLog) continue;
      const auto [logs, fresh] = candidates.try_emplace(command.session);
      for (std::uint64_t log = 0; fresh && log < history_.sessions.size(); ++log) {
        if (!named.contains(log)) logs->second.insert(log);
      }
      std::erase_if(logs->second,
                    [&](std::uint64_t log) { return !matches(log, client->second, command); });
    }
  }
  // If several session logs match, choose the one with an acknowledged write. That write must be
  // in the order, while the writes of the other sessions may have been lost.
  const auto has_no_acknowledged_write = [this](std::uint64_t log) {
    return std::ranges::all_of(history_.sessions[log].writes, [this](std::uint64_t id) {
      return operations_[id - 1].returned == kNever;
    });
  };
  for (auto& [session, logs] : candidates) {
    if (logs.size() > 1) std::erase_if(logs, has_no_acknowledged_write);
    if (logs.size() == 1) sessions_[session].log = *logs.begin();
  }
}

/// A session of which no write was ever ordered cannot be told from others. It changed nothing:
/// what it read stays unjudged.
void Replay::give_up_unnamed_sessions() {
  std::set<std::uint64_t> named;
  for (const auto& [id, session] : sessions_) named.insert(session.log);
  for (const Recorded& recorded : history_.operations) {
    if (named.contains(recorded.log) || !recorded.read_only) continue;
    operations_[recorded.operation.id - 1].returned = kNever;
    ++unjudged_;
  }
}

void Replay::run_command(std::uint32_t client, std::uint64_t instance, const Command& command,
                         Nanos delivered, CreditModel::Fate fate) {
  Session& session = sessions_[command.session];
  if (session.log == kUnknownLog) return;
  const std::uint64_t id = operation_of(session.log, command);
  const bool is_unlisted = is_unlisted_read(session.log, command);
  if (is_unlisted && command.read_only()) return;
  if (history_.sessions[session.log].client != client || (id == 0 && !is_unlisted)) {
    return failure_.set("integrity: not what was sent: client " + std::to_string(client) +
                        ", session " + std::to_string(command.session) + ", sequence " +
                        std::to_string(command.sequence) + " at instance " +
                        std::to_string(instance));
  }
  if (command.read_only()) {
    const bool awaits = (command.acked_distance & statemachine::kNoWriteAwaited) == 0;
    if (awaits && !session.closed && command.sequence > session.next) {
      ++too_early_;
      session.reads_waiting.emplace_back(command.sequence, id);
      return;
    }
    if (!reads_seen_.insert(id).second) ++repeated_reads_;
    placed_.push_back({id, delivered});
    placed_at_.push_back(instance);
    return;
  }
  if (session.closed) {
    ++after_close_;
    return;
  }
  raise_floor(session, command, instance, delivered);
  if (command.sequence < session.floor) {
    ++stale_;
  } else if (!session.executed.insert(command.sequence).second) {
    ++duplicates_;
  } else if (command.sequence > session.next) {
    session.executed.erase(command.sequence);
    ++too_early_;
  } else if (is_unlisted) {
    if (writes_keep_alive_) session.last_activity = instance;
    go_on(session, command.sequence + 1, instance, delivered);
  } else {
    if (history_.operations[id - 1].was_refused) {
      failure_.set("admission: executed at instance " + std::to_string(instance) +
                   ", though its client has refused it: " + describe(operations_[id - 1]));
    }
    if (operations_[id - 1].outcome.status == CommandStatus::kNoSuchSession) {
      failure_.set("T9: executed at instance " + std::to_string(instance) +
                   ", though its client was told that the session was gone: " +
                   describe(operations_[id - 1]));
    }
    if (writes_keep_alive_) session.last_activity = instance;
    if (fate == CreditModel::Fate::kLacksMemory) {
      expect_refused(operations_[id - 1], CommandStatus::kNoSpace);
    } else if (fate == CreditModel::Fate::kCrossesBorder || crosses_border(operations_[id - 1])) {
      expect_refused(operations_[id - 1], CommandStatus::kOtherPartition);
    } else {
      placed_.push_back({id, delivered, limits_, feature_level_});
      placed_at_.push_back(instance);
    }
    go_on(session, command.sequence + 1, instance, delivered);
  }
}

}  // namespace annulus::sim
