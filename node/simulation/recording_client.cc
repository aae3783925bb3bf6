#include "node/simulation/recording_client.h"

#include <algorithm>

#include "services/entity/entity_protocol.h"
#include "statemachine/batch/timer_flags.h"

namespace annulus::tools {

RecordingClient::RecordingClient(const statemachine::ClientOptions& options,
                                 const consensus::Configuration& members,
                                 dataplane::Transport& transport, RunHistory& history)
    : history_(history),
      epoch_(options.epoch),
      read_bytes_max_(statemachine::whole_body_bytes_max(options.value_bytes_max)),
      client_(options, members, transport, *this),
      session_(client_.open_session(32).value()) {}

bool RecordingClient::is_idle() const {
  return planned_.empty() && client_.outstanding() == 0 && client_.session_ready(session_);
}

dataplane::PollResult RecordingClient::poll(Nanos now, std::uint32_t budget) {
  dataplane::PollResult result = client_.poll(now, budget);
  while (!planned_.empty() && planned_.front().at <= now && submit(planned_.front(), now)) {
    planned_.pop_front();
    ++result.work;
  }
  if (!planned_.empty()) {
    const Nanos at = planned_.front().at;
    result.deadline = std::min(result.deadline, at > now ? at : now + kMillisecond);
  }
  return result;
}

bool RecordingClient::submit(const PlannedCall& call, Nanos now) {
  const auto bytes = static_cast<std::uint32_t>(call.body.size());
  const bool is_read = call.is_read && bytes <= read_bytes_max_;
  std::uint8_t flags = is_read ? statemachine::kReadOnly : 0;
  const auto* const request = statemachine::entity::parse_request(call.body);
  if (request != nullptr && request->kind == statemachine::entity::RequestKind::kTick) {
    flags = statemachine::kPlainTick;
  }
  std::span<std::byte> body;
  if (client_.submit(session_, kSimulatedService, flags, bytes, history_.next_tag(), now, body) !=
      statemachine::SubmitOutcome::kAccepted) {
    return false;
  }
  std::ranges::copy(std::as_bytes(std::span(call.body)), body.begin());
  history_.on_submitted(epoch_, call.body, is_read);
  return true;
}

void RecordingClient::run_due_timers(const std::string& request, std::string_view reply) {
  namespace protocol = statemachine::entity;
  const protocol::RequestHead* const head = protocol::parse_request(request);
  if (head == nullptr) return;
  if (const auto growth = protocol::next_timer_growth(head->count, reply)) {
    const auto key_class = static_cast<std::uint32_t>(head->number);
    return planned_.push_front({.body = protocol::run_timers_request(key_class, *growth)});
  }
  if (head->kind != protocol::RequestKind::kTick) return;
  const auto status = protocol::decode_timer_status(reply);
  if (!status) return;  // A long reply may have been dropped, and the next tick brings another.
  for (const std::uint32_t key_class : status->due_classes) {
    planned_.push_front({.body = protocol::run_timers_request(key_class)});
  }
}

void RecordingClient::on_completions(std::span<const statemachine::Completion> completions,
                                     Nanos /*now*/) {
  for (const statemachine::Completion& done : completions) {
    const std::string_view reply(reinterpret_cast<const char*>(done.reply.data()),
                                 done.reply.size());
    history_.on_answered(done.tag, {done.status, std::string(reply)});
    run_due_timers(history_.calls()[done.tag].body, reply);
  }
}

}  // namespace annulus::tools
