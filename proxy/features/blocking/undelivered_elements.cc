#include "proxy/features/blocking/undelivered_elements.h"

#include <cstdio>
#include <string>
#include <string_view>
#include <utility>

#include "proxy/protocol/resp/resp_parser.h"
#include "services/redis/keys/put_back.h"
#include "services/redis/resp_reader.h"

namespace annulus::proxy {
namespace {

constexpr Nanos kFullStorePause = 100 * kMillisecond;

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

/// Returns the command that undoes a pop with this reply, which has elements.
std::vector<std::string_view> undo_of_pop(const redis::ParsedBody& pop, std::string_view reply,
                                          consensus::Rules rules) {
  const std::string_view expiry = redis::take_expiry_note(reply);
  const std::vector<std::string_view> leaves = leaves_of(reply);
  const std::string_view key = leaves.front();
  const bool is_sorted_set = pop.command().name.starts_with("bz");
  const bool is_left = pops_from_left(pop.command(), pop.arguments());
  std::vector<std::string_view> undo;
  if (rules.returns_elements()) {
    const std::string_view end = is_left ? "LEFT" : "RIGHT";
    undo = {redis::kPutBackCommand, key, expiry, is_sorted_set ? "SCORED" : end};
  } else if (is_sorted_set) {
    undo = {"ZADD", key, "NX"};
  } else {
    undo = {is_left ? "LPUSH" : "RPUSH", key};
  }
  // In reverse, a list gets its order back, and each score comes before its member.
  undo.insert(undo.end(), leaves.rbegin(), leaves.rend() - 1);
  return undo;
}

}  // namespace

bool UndeliveredElements::removes_elements(const CommandInfo& command) {
  return command.name.starts_with("bz") || command.name.ends_with("pop");
}

UndeliveredElements::~UndeliveredElements() {
  for (const auto& each : pops_) report_loss(each.second);
}

void UndeliveredElements::adopt(std::uint64_t tag, std::vector<std::byte> body) {
  pops_.emplace(tag, Pop{std::move(body)});
}

void UndeliveredElements::on_answer(const statemachine::Completion& completion, Nanos now) {
  using enum statemachine::CommandStatus;
  const auto found = pops_.find(completion.tag);
  if (found == pops_.end()) return;
  Pop& pop = found->second;
  const std::string_view reply = statemachine::kv::as_text(completion.reply);
  const bool is_ok = completion.status == kOk && !reply.starts_with('-');
  if (pop.reply.empty()) {
    if (is_ok && leaves_of(reply).size() >= 2) {
      pop.reply = reply;
      return unsent_.push_back(completion.tag);
    }
    if (completion.status == kReplyDropped || completion.status == kStaleSequence) report_loss(pop);
  } else if (completion.status == kNoSuchSession || completion.status == kNoSpace) {
    if (completion.status == kNoSpace) paused_until_ = now + kFullStorePause;
    return unsent_.push_back(completion.tag);  // The undo was not executed.
  } else {
    is_ok ? state_.counters[ProxyCounter::kPopsUndone].add() : report_loss(pop);
  }
  pops_.erase(found);
}

std::vector<std::byte> UndeliveredElements::undo_body(const Pop& pop, Nanos now) {
  const redis::ParsedBody parsed(pop.body);
  const std::vector<std::string_view> undo = undo_of_pop(parsed, pop.reply, state_.rules);
  redis::BodyHead head{.database = parsed.head().database,
                       .time = static_cast<std::uint64_t>(clock_.time().now_ms())};
  if (state_.rules.returns_elements()) {
    set_events(head, state_.events);
    clock_.note_expiry(now);
  }
  std::vector<std::byte> body(redis::body_bytes(undo));
  redis::encode(head, undo, body);
  return body;
}

void UndeliveredElements::send(DedicatedSessions& sessions, Nanos now) {
  using statemachine::SubmitOutcome;
  if (now < paused_until_) return;
  for (std::size_t left = unsent_.size(); left != 0; --left, unsent_.pop_front()) {
    const std::uint64_t tag = unsent_.front();
    const std::vector<std::byte> body = undo_body(pops_.at(tag), now);
    const std::uint32_t place = sessions.place_of(body);
    if (sessions.is_down(place)) {
      unsent_.push_back(tag);
      continue;
    }
    const SubmitOutcome outcome =
        sessions.submit({place, 0, state_.options.stream(OwnStream::kWrites), tag, body}, now);
    if (outcome == SubmitOutcome::kBusy) return;
    if (outcome == SubmitOutcome::kTooLarge) {
      on_answer({.tag = tag, .status = statemachine::CommandStatus::kTooLarge}, now);
    }
  }
}

void UndeliveredElements::report_loss(const Pop& pop) {
  state_.counters[ProxyCounter::kPopsLost].add();
  std::fprintf(stderr,
               "warning: a client has left during a blocking pop in database %u, and its elements "
               "may be lost, because %s\n",
               redis::ParsedBody(pop.body).head().database,
               pop.reply.empty() ? "the proxy has not learned which they were"
                                 : "they were not put back; their key may have another type by "
                                   "now, or the proxy has stopped first");
}

}  // namespace annulus::proxy
