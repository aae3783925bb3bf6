#include "statemachine/execution/sequencer/system_commands.h"

namespace annulus::statemachine {
namespace {

/// Null unless the body has exactly the size of a T.
template <typename T>
const T* exact_body(const Command& command) {
  return command.body.size() == sizeof(T) ? reinterpret_cast<const T*>(command.body.data())
                                          : nullptr;
}

template <typename Head>
bool has_zero_padding(const Head& head) {
  return head.zero == decltype(head.zero){};
}

SessionOpener opener_of_request(const Command& command, const BatchHeader& batch) {
  return {consensus::NodeId{batch.proposer.get()}, batch.epoch,
          open_request_number(*command.header)};
}

}  // namespace

bool SystemCommands::can_pass(const Command& barrier) const {
  return division_ == nullptr || !division_->is_due(barrier) || division_->can_execute(barrier);
}

const SettingsPage* SystemCommands::settings_page(const Command& command) const {
  const bool is_known = command.header->service == kSystemService && command.header->flags == 0 &&
                        context_.state.versions.active().rules().enforces_settings();
  return is_known ? SettingsPage::parse(command.body) : nullptr;
}

bool SystemCommands::opens_session(const Command& command) const {
  const SystemCommand kind = system_kind(command.body);
  return kind == SystemCommand::kOpenSession ||
         (kind == SystemCommand::kOpenNamedSession &&
          context_.state.versions.active().rules().has_named_sessions());
}

bool SystemCommands::changes_name(const Command& command) const {
  const SystemCommand kind = system_kind(command.body);
  const bool is_whole =
      (kind == SystemCommand::kNumberWrites && command.body.size() == sizeof(NumberWrites)) ||
      (kind == SystemCommand::kCloseName && command.body.size() == sizeof(SystemHead));
  return is_whole && has_zero_padding(*reinterpret_cast<const SystemHead*>(command.body.data())) &&
         command.header->flags == 0 &&
         context_.state.versions.active().rules().has_named_sessions();
}

bool SystemCommands::needs_admission(const Command& command) const {
  const LimitCommand* const limit = limits_.parse(command);
  if (limit != nullptr) return limit->action == LimitAction::kRequest;
  if (settings_page(command) != nullptr || changes_name(command)) return true;
  const auto* const step = exact_body<KeyMoveStep>(command);
  const bool is_of_replica = command.header->session == 0 && step != nullptr &&
                             step->head.action == TagRuleAction::kCancel;
  return tag_rules_.accepts(command) && !is_of_replica;
}

std::optional<Outcome> SystemCommands::execute(const Command& command, const BatchHeader& batch,
                                               consensus::Instance instance,
                                               consensus::Instance activity) {
  Outcome outcome{CommandStatus::kMalformed, {}};
  if (command.header->flags != 0) return outcome;
  switch (system_kind(command.body)) {
    case SystemCommand::kOpenSession:
    case SystemCommand::kOpenNamedSession:
      return opens_session(command) ? open_session(command, batch, instance) : outcome;
    case SystemCommand::kNumberWrites:
    case SystemCommand::kCloseName:
      return Outcome{change_name(command), {}};
    case SystemCommand::kCloseSession:
      return Outcome{end_session(command, false), {}};
    case SystemCommand::kExpireSession:
      return Outcome{end_session(command, true), {}};
    case SystemCommand::kKeepAlive:
      return Outcome{keep_alive(command, instance), {}};
    case SystemCommand::kPiece:
      return Outcome{keep_piece(command, activity), {}};
    case SystemCommand::kDivide:
      if (command.header->session == 0) forget_borders();
      if (division_ != nullptr && division_->execute(command, instance)) {
        counters_[WorkerCounter::kDivisions].add();
      }
      if (command.header->session == 0) outcome.status = CommandStatus::kOk;
      return outcome;
    case SystemCommand::kLimit:
      if (const LimitCommand* const limit = limits_.parse(command)) {
        const EngineOptions& options = context_.options;
        const bool is_own = batch.proposer == raw(options.node) && batch.epoch == options.epoch;
        outcome.status = limits_.execute(*limit, is_own, outcome.bytes);
      }
      return outcome;
    case SystemCommand::kTagRules:
      return tag_rules_.accepts(command) ? tag_rules_.execute(command) : outcome;
    case SystemCommand::kSettings:
      if (const SettingsPage* const page = settings_page(command)) {
        context_.state.settings.take(*page);
        outcome.status = CommandStatus::kOk;
      }
      return outcome;
    case SystemCommand::kCredit:
      if (const CreditReport* const report = CreditReport::parse(command);
          report != nullptr && context_.state.versions.active().rules().has_shared_credit()) {
        context_.state.credit.take(*report);
        outcome.status = CommandStatus::kOk;
      }
      return outcome;
    default:
      return outcome;
  }
}

/// No group knows whether another one divides or merges here. Other keys may have to be carried
/// now. A group may also have less room than it has offered, which only a reserve makes up for.
void SystemCommands::forget_borders() {
  context_.state.fence = {};
  for (std::size_t id = 1; id < context_.services.size(); ++id) {
    if (context_.services[id] == nullptr || context_.services[id]->memory_limit() != nullptr)
      continue;
    context_.state.credit.void_offers(static_cast<std::uint8_t>(id));
  }
}

/// No client may learn of a session before the first memory limits are ordered. It asks again.
std::optional<Outcome> SystemCommands::open_session(const Command& command,
                                                    const BatchHeader& batch,
                                                    consensus::Instance instance) {
  const std::uint32_t open_before = sessions_.count();
  const std::uint64_t opened_before = sessions_.ever_opened();
  const CommandStatus status =
      open_in_directory(command, opener_of_request(command, batch), instance);
  const std::uint64_t opened = sessions_.ever_opened() - opened_before;
  counters_[WorkerCounter::kSessionsOpened].add(opened);
  counters_[WorkerCounter::kSessionsClosed].add(open_before + opened - sessions_.count());
  if (status != CommandStatus::kOk && status != CommandStatus::kMalformed &&
      status != CommandStatus::kTryAgain) {
    counters_[WorkerCounter::kSessionsRefused].add();
  }
  if (limits_.awaited()) {
    proposal_.repeat_now();
    return {};
  }
  if (status == CommandStatus::kTryAgain) {
    return Outcome{status, std::as_bytes(std::span{&opened_.id, 1})};
  }
  return status == CommandStatus::kOk ? opened_session(command, batch) : Outcome{status, {}};
}

CommandStatus SystemCommands::open_in_directory(const Command& command, const SessionOpener& opener,
                                                consensus::Instance instance) {
  if (command.header->session != 0) return CommandStatus::kMalformed;
  const Rules rules = context_.state.versions.active().rules();
  std::uint64_t id = 0;
  if (system_kind(command.body) == SystemCommand::kOpenSession) {
    const auto* const request = exact_body<OpenSession>(command);
    if (request == nullptr || request->ordered > 1) return CommandStatus::kMalformed;
    return sessions_.open(opener, *request, instance, id, rules);
  }
  if (command.body.size() <= sizeof(OpenNamedSession)) return CommandStatus::kMalformed;
  const auto& request = *reinterpret_cast<const OpenNamedSession*>(command.body.data());
  const std::string_view name(reinterpret_cast<const char*>(&request + 1),
                              command.body.size() - sizeof request);
  if (request.session.ordered != 1 || name.size() > kSessionNameBytesMax) {
    return CommandStatus::kMalformed;
  }
  const CommandStatus status = sessions_.open_named(opener, request, name, instance, id, rules);
  opened_.id = id;
  return status;
}

std::optional<Outcome> SystemCommands::opened_session(const Command& command,
                                                      const BatchHeader& batch) {
  const std::uint64_t id = sessions_.opened_by(opener_of_request(command, batch));
  if (id == 0 || limits_.awaited()) return {};
  // A client writes only after it has this answer, so the number is still that of the opening.
  opened_ = {id, sessions_.last_executed(id)};
  const bool is_named = system_kind(command.body) == SystemCommand::kOpenNamedSession;
  const auto reply = std::as_bytes(std::span{&opened_, 1});
  return Outcome{CommandStatus::kOk, is_named ? reply : reply.first(sizeof opened_.id)};
}

CommandStatus SystemCommands::change_name(const Command& command) {
  if (!changes_name(command)) return CommandStatus::kMalformed;
  const std::uint64_t session = command.header->session;
  const auto* const numbers = exact_body<NumberWrites>(command);
  const bool has_name = numbers != nullptr ? sessions_.number_writes(session, numbers->first)
                                           : sessions_.close_name(session);
  return has_name ? CommandStatus::kOk : CommandStatus::kRefused;
}

CommandStatus SystemCommands::end_session(const Command& command, bool expires) {
  const auto* const body = exact_body<CloseSession>(command);
  if (body == nullptr || !has_zero_padding(body->head) || (!expires && body->last_activity != 0)) {
    return CommandStatus::kMalformed;
  }
  if (expires) {
    const consensus::Instance seen{body->last_activity.get()};
    if (!sessions_.expire(body->session, seen)) return CommandStatus::kRefused;
    counters_[WorkerCounter::kSessionsExpired].add();
    return CommandStatus::kOk;
  }
  if (!sessions_.close(body->session)) return CommandStatus::kNoSuchSession;
  counters_[WorkerCounter::kSessionsClosed].add();
  return CommandStatus::kOk;
}

CommandStatus SystemCommands::keep_alive(const Command& command, consensus::Instance instance) {
  const auto* const body = exact_body<SystemHead>(command);
  if (body == nullptr || !has_zero_padding(*body)) return CommandStatus::kMalformed;
  return sessions_.keep_alive(*command.header, instance) ? CommandStatus::kOk
                                                         : CommandStatus::kNoSuchSession;
}

CommandStatus SystemCommands::keep_piece(const Command& command, consensus::Instance activity) {
  if (command.body.size() <= sizeof(PieceHead)) return CommandStatus::kMalformed;
  PieceHead head = *reinterpret_cast<const PieceHead*>(command.body.data());
  if (!has_zero_padding(head)) return CommandStatus::kMalformed;
  // An impossible length is refused only after the session has been looked at, as at level 1.
  if (head.total > kBodyBytesMaxAtLevel1 &&
      !context_.state.versions.active().rules().has_large_values()) {
    head.total = 0;
  }
  counters_[WorkerCounter::kPieces].add();
  return sessions_.add_piece(*command.header, head, command.body.subspan(sizeof head), activity);
}

}  // namespace annulus::statemachine
