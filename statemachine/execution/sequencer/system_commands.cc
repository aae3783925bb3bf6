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

bool SystemCommands::needs_admission(const Command& command) const {
  const LimitCommand* const limit = limits_.parse(command);
  if (limit != nullptr) return limit->action == LimitAction::kRequest;
  if (settings_page(command) != nullptr) return true;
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
      return open_session(command, batch, instance);
    case SystemCommand::kCloseSession:
      return Outcome{end_session(command, false), {}};
    case SystemCommand::kExpireSession:
      return Outcome{end_session(command, true), {}};
    case SystemCommand::kKeepAlive:
      return Outcome{keep_alive(command, instance), {}};
    case SystemCommand::kPiece:
      return Outcome{keep_piece(command, activity), {}};
    case SystemCommand::kDivide:
      // Other keys may have to be carried now. No group knows whether another one divides here.
      if (command.header->session == 0) context_.state.fence = {};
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
    default:
      return outcome;
  }
}

/// No client may learn of a session before the first memory limits are ordered. It asks again.
std::optional<Outcome> SystemCommands::open_session(const Command& command,
                                                    const BatchHeader& batch,
                                                    consensus::Instance instance) {
  const auto* const request = exact_body<OpenSession>(command);
  CommandStatus status = CommandStatus::kMalformed;
  if (request != nullptr && request->ordered <= 1 && command.header->session == 0) {
    const std::uint32_t before = sessions_.count();
    std::uint64_t id = 0;
    status = sessions_.open(opener_of_request(command, batch), *request, instance, id,
                            context_.state.versions.active().rules());
    counters_[WorkerCounter::kSessionsOpened].add(sessions_.count() - before);
    if (status != CommandStatus::kOk) counters_[WorkerCounter::kSessionsRefused].add();
  }
  if (limits_.awaited()) {
    proposal_.repeat_now();
    return {};
  }
  return status == CommandStatus::kOk ? opened_session(command, batch) : Outcome{status, {}};
}

std::optional<Outcome> SystemCommands::opened_session(const Command& command,
                                                      const BatchHeader& batch) {
  session_id_ = sessions_.opened_by(opener_of_request(command, batch));
  if (session_id_ == 0 || limits_.awaited()) return {};
  return Outcome{CommandStatus::kOk, std::as_bytes(std::span{&session_id_, 1})};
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
