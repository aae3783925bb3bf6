#include "tests/sim/workloads/expiry_client.h"

#include <algorithm>
#include <cstdlib>
#include <string_view>

#include "node/simulation/world/host_clock.h"
#include "tests/sim/workloads/load_client.h"

namespace annulus::sim {
namespace {

namespace kv = statemachine::kv;

std::span<const std::byte> key_bytes(std::string_view name) {
  return std::as_bytes(std::span{name});
}

}  // namespace

ExpiryClient::ExpiryClient(const statemachine::ClientOptions& options,
                           const consensus::Configuration& configuration,
                           dataplane::Transport& transport, const consensus::HostClock& host,
                           ExpiryLedger& ledger, Rng rng)
    : ledger_(ledger),
      rng_(rng),
      client_(options, configuration, transport, *this),
      session_(client_.open_session(64).value()),
      clock_(host),
      keeper_(clock_, key_bytes("probe")) {
  client_.attach(clock_.poll());
}

dataplane::PollResult ExpiryClient::poll(Nanos now, std::uint32_t budget) {
  Nanos due = kNever;
  if (const auto request = keeper_.poll(now)) {
    if (submit(*request, kKeeper, now)) {
      keeper_.on_submitted(*request, now);
      ledger_.offsets_stored += request->op == kv::KvOp::kSetOffset ? 1 : 0;
    } else {
      due = now + 5 * kMillisecond;
    }
  } else {
    due = keeper_.deadline();
  }
  if (is_busy_ && is_settled() && !pending_) {
    if (now >= send_at_) send_command(now);
    due = std::min(due, send_at_);
  }
  dataplane::PollResult turn = client_.poll(now, budget);
  turn.deadline = std::min(turn.deadline, due);
  return turn;
}

bool ExpiryClient::submit(const kv::KvRequest& request, Tag tag, Nanos now) {
  std::span<std::byte> body;
  const std::uint8_t flags = read_only(request.op) ? statemachine::kReadOnly : 0;
  const auto outcome =
      client_.submit(session_, kLoadService, flags, body_bytes(request), tag, now, body);
  if (outcome != statemachine::SubmitOutcome::kAccepted) return false;
  encode(request, body);
  return true;
}

void ExpiryClient::send_command(Nanos now) {
  send_at_ = now + rng_.between(10, 120) * kMillisecond;
  const std::int64_t true_ms = true_time_ms(now + ledger_.downtime);
  const std::int64_t time = clock_.now_ms();
  // Stream ids are made from this time.
  const std::int64_t error_ms = time - clock_.offset().ms - true_ms;
  if (ledger_.expects_right_calendar && std::abs(error_ms) > kSlackMs) {
    ledger_.failure.set("time: a client's calendar time is off by " + std::to_string(error_ms) +
                        " ms");
  }
  if (!submit({.op = kv::KvOp::kTime, .first = time}, kTick, now)) return;
  if (!ledger_.keys.empty() && rng_.chance(700'000)) {
    const ExpiryLedger::Key key = ledger_.keys[rng_.below(ledger_.keys.size())];
    if (submit({.op = kv::KvOp::kExpiry, .key = key_bytes(key.name)}, kCheck, now)) {
      pending_ = Pending{key, true_ms};
    }
    return;
  }
  const std::int64_t ttl_ms = pick(rng_, {700, 7'000, 60'000, 3'600'000});
  const std::string name = "key" + std::to_string(ledger_.names_used++);
  const kv::KvRequest put{.op = kv::KvOp::kPutTimed,
                          .key = key_bytes(name),
                          .value = key_bytes("value"),
                          .first = time,
                          .last = ttl_ms};
  if (submit(put, kPut, now)) pending_ = Pending{{name, true_ms + ttl_ms}, true_ms};
}

void ExpiryClient::on_completions(std::span<const statemachine::Completion> completions,
                                  Nanos now) {
  for (const statemachine::Completion& completion : completions) {
    const bool is_ok = completion.status == statemachine::CommandStatus::kOk;
    if (completion.tag == kKeeper) {
      keeper_.on_answer(completion.status, completion.reply, now);
    } else if (completion.tag == kTick) {
      if (is_ok) clock_.learn_time(kv::decode_integer(completion.reply));
    } else if (completion.tag == kCheck) {
      check_expiry(completion, now);
      pending_.reset();
    } else {
      ExpiryLedger::Key& key = pending_->key;
      key.due_until_ms = key.due_from_ms + true_time_ms(now + ledger_.downtime) - pending_->sent_ms;
      if (is_ok) ledger_.keys.push_back(key);
      pending_.reset();
    }
  }
}

void ExpiryClient::check_expiry(const statemachine::Completion& completion, Nanos now) {
  const bool is_present = completion.status == statemachine::CommandStatus::kOk;
  if (!is_present && completion.status != statemachine::CommandStatus::kNotFound) return;
  ++ledger_.keys_checked;
  const ExpiryLedger::Key& key = pending_->key;
  const auto left_ms = static_cast<std::int64_t>(
      is_present ? kv::decode_as<kv::KvExpiry>(completion.reply).left.get() : 0);
  const std::int64_t early_ms = key.due_from_ms - (true_time_ms(now + ledger_.downtime) + left_ms);
  const std::int64_t late_ms = pending_->sent_ms + left_ms - key.due_until_ms;
  if (early_ms > kSlackMs) {
    ledger_.failure.set("time: " + key.name + " expires " + std::to_string(early_ms) + " ms early");
  } else if (is_present && late_ms > kSlackMs && ledger_.expects_punctual_expiry) {
    ledger_.failure.set("time: " + key.name + " expires " + std::to_string(late_ms) + " ms late");
  }
}

}  // namespace annulus::sim
