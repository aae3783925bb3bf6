#include "proxy/features/blocking/undelivered_elements.h"

#include <cstdio>
#include <string>
#include <string_view>
#include <utility>

#include "proxy/protocol/resp/resp_parser.h"
#include "services/redis/resp_reader.h"

namespace annulus::proxy {
namespace {

/// Returns the strings and scores of a replica's reply, without the arrays that group them.
std::vector<std::string_view> leaves_of(std::string_view reply) {
  std::vector<std::string_view> leaves;
  while (const auto item = redis::take_resp_item(reply)) {
    if (item->type == '$' || item->type == ',') leaves.push_back(item->text);
  }
  return leaves;
}

bool pops_from_left(const CommandInfo& command, redis::Arguments arguments) {
  if (command.name != "blmpop") return command.name == "blpop";
  std::int64_t keys = 0;
  CHECK(parse_integer(arguments[2], keys));
  return equals_ignoring_case(arguments[3 + static_cast<std::size_t>(keys)], "LEFT");
}

/// Returns the command that undoes a pop with this reply. It is empty if nothing was popped.
std::vector<std::string> undo_of_pop(const CommandInfo& command, redis::Arguments arguments,
                                     std::string_view reply) {
  const bool is_sorted_set = command.name.starts_with("bz");
  const std::vector<std::string_view> leaves = leaves_of(reply);
  if (leaves.size() < 2) return {};
  const char* const push = pops_from_left(command, arguments) ? "LPUSH" : "RPUSH";
  std::vector<std::string> undo = {is_sorted_set ? "ZADD" : push, std::string(leaves.front())};
  // A member that has been added again in the meantime keeps its newer score.
  if (is_sorted_set) undo.emplace_back("NX");
  // In reverse, a list gets its order back, and each score comes before its member.
  undo.insert(undo.end(), leaves.rbegin(), leaves.rend() - 1);
  return undo;
}

}  // namespace

bool UndeliveredElements::removes_elements(const CommandInfo& command) {
  return command.name.starts_with("bz") || command.name.ends_with("pop");
}

UndeliveredElements::~UndeliveredElements() {
  for (const auto& each : commands_) report_loss(each.second);
}

void UndeliveredElements::adopt(std::uint64_t tag, std::vector<std::byte> body) {
  commands_.emplace(tag, Command{std::move(body)});
}

void UndeliveredElements::on_answer(const statemachine::Completion& completion) {
  using statemachine::CommandStatus;
  const auto found = commands_.find(completion.tag);
  if (found == commands_.end()) return;
  Command& command = found->second;
  if (command.is_undo && completion.status == CommandStatus::kNoSuchSession) {
    return unsent_.push_back(completion.tag);  // It was not executed.
  }
  const std::string_view reply = statemachine::kv::as_text(completion.reply);
  const bool is_ok = completion.status == CommandStatus::kOk && !reply.starts_with('-');
  const bool lacks_reply = completion.status == CommandStatus::kReplyDropped ||
                           completion.status == CommandStatus::kStaleSequence;
  if (command.is_undo && is_ok) state_.counters[ProxyCounter::kPopsUndone].add();
  if (command.is_undo ? !is_ok : lacks_reply) report_loss(command);
  const redis::ParsedBody parsed(command.body);
  const std::vector<std::string> undo =
      is_ok && !command.is_undo ? undo_of_pop(parsed.command(), parsed.arguments(), reply)
                                : std::vector<std::string>();
  if (undo.empty()) {
    commands_.erase(found);
    return;
  }
  const std::vector<std::string_view> arguments(undo.begin(), undo.end());
  const redis::BodyHead head{.database = parsed.head().database, .time = parsed.head().time};
  command.body.resize(redis::body_bytes(arguments));
  redis::encode(head, arguments, command.body);
  command.is_undo = true;
  unsent_.push_back(completion.tag);
}

void UndeliveredElements::send(DedicatedSessions& sessions, Nanos now) {
  using statemachine::SubmitOutcome;
  for (std::size_t left = unsent_.size(); left != 0; --left, unsent_.pop_front()) {
    const std::uint64_t tag = unsent_.front();
    const Command& undo = commands_.at(tag);
    const std::uint32_t place = sessions.place_of(undo.body);
    if (sessions.is_down(place)) {
      unsent_.push_back(tag);
      continue;
    }
    const SubmitOutcome outcome =
        sessions.submit({place, 0, state_.options.stream(OwnStream::kWrites), tag, undo.body}, now);
    if (outcome == SubmitOutcome::kBusy) return;
    if (outcome == SubmitOutcome::kTooLarge) {
      on_answer({.tag = tag, .status = statemachine::CommandStatus::kTooLarge});
    }
  }
}

void UndeliveredElements::report_loss(const Command& command) {
  state_.counters[ProxyCounter::kPopsLost].add();
  std::fprintf(stderr,
               "warning: a client has left during a blocking pop in database %u, and its elements "
               "may be lost, because %s\n",
               redis::ParsedBody(command.body).head().database,
               command.is_undo ? "they were not put back; the store may be full"
                               : "the proxy has not learned which they were");
}

}  // namespace annulus::proxy
