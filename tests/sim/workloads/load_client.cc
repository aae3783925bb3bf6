#include "tests/sim/workloads/load_client.h"

#include <algorithm>

#include "node/simulation/world/rng.h"
#include "services/kv/kv_codec.h"

namespace annulus::sim {

namespace kv = statemachine::kv;
using statemachine::CommandStatus;

LoadClient::LoadClient(std::uint32_t index, const statemachine::ClientOptions& options,
                       const consensus::Configuration& configuration,
                       dataplane::Transport& transport)
    : index_(index), client_(options, configuration, transport, *this) {
  for (std::uint32_t i = 0; i < kSessions; ++i) {
    sessions_.push_back(client_.open_session(kSessionWindow).value());
  }
}

bool LoadClient::ready() const {
  return std::ranges::all_of(sessions_, [&](auto handle) { return client_.session_ready(handle); });
}

void LoadClient::start(const Load& load, Nanos now) {
  CHECK(ready() && submitted() == 0);
  CHECK(load.reads || load.keys % kSessions == 0 || load.keys >= load.commands);
  load_ = load;
  if (!load.reads) load_.owner = index_;
  started_at_ = now;
  Rng rng(load_.owner);
  pattern_.resize(std::size_t{load.value_bytes} + load.keys);
  for (std::byte& byte : pattern_) byte = static_cast<std::byte>(rng.next());
}

std::string LoadClient::key_of(std::uint64_t command) const {
  return std::to_string(load_.owner) + ":" + std::to_string(command % load_.keys);
}

std::span<const std::byte> LoadClient::value_of(std::uint64_t command) const {
  return std::span(pattern_).subspan(command % load_.keys, load_.value_bytes);
}

Nanos LoadClient::next_offer() const {
  const std::uint64_t outstanding = submitted() - answered_ - timed_out_ - wrong_;
  if (submitted() == load_.commands || outstanding >= load_.outstanding_max) return kNever;
  return due_at(submitted());
}

Nanos LoadClient::due_at(std::uint64_t command) const {
  if (load_.per_second == 0) return started_at_;
  const double seconds = static_cast<double>(command) / load_.per_second;
  return started_at_ + static_cast<Nanos>(seconds * kSecond);
}

std::vector<Nanos> LoadClient::latencies(Nanos from, Nanos to, Nanos now) const {
  CHECK(load_.per_second != 0);
  std::vector<Nanos> found;
  for (std::uint64_t command = 0; command < load_.commands && due_at(command) < to; ++command) {
    const Nanos end = command < submitted() ? std::min(completed_at_[command], now) : now;
    if (due_at(command) >= from) found.push_back(end - due_at(command));
  }
  return found;
}

bool LoadClient::submit(Nanos now) {
  const std::uint64_t command = submitted();
  const std::string key = key_of(command);
  kv::KvRequest request{.op = kv::KvOp::kRead, .key = std::as_bytes(std::span{key})};
  if (!load_.reads) {
    request.op = kv::KvOp::kPut;
    // The condition fails if the key's first SET is lost, overtaken or executed twice.
    request.flags = command < load_.keys ? kv::kNotExists : kv::kExists;
    request.value = value_of(command);
  }
  std::span<std::byte> body;
  const statemachine::SubmitOutcome outcome = client_.submit(
      sessions_[command % kSessions], kLoadService, load_.reads ? statemachine::kReadOnly : 0,
      static_cast<std::uint32_t>(kv::body_bytes(request)), command, now, body, load_.deadline);
  if (outcome != statemachine::SubmitOutcome::kAccepted) return false;
  kv::encode(request, body);
  completed_at_.push_back(kNever);
  return true;
}

dataplane::PollResult LoadClient::poll(Nanos now, std::uint32_t budget) {
  std::uint32_t submits = 0;
  while (submits < budget && next_offer() <= now && submit(now)) ++submits;
  dataplane::PollResult result = client_.poll(now, budget);
  result.work += submits;
  // A refused command is offered again after the client's next turn, which may have made room.
  if (next_offer() > now) result.deadline = std::min(result.deadline, next_offer());
  return result;
}

bool LoadClient::is_right(const statemachine::Completion& completion) const {
  if (completion.status != CommandStatus::kOk) return false;
  if (!load_.reads) return completion.reply.empty();
  return std::ranges::equal(completion.reply, value_of(completion.tag));
}

void LoadClient::on_completions(std::span<const statemachine::Completion> completions, Nanos now) {
  for (const statemachine::Completion& completion : completions) {
    CHECK(completion.tag < submitted() && completed_at_[completion.tag] == kNever);
    completed_at_[completion.tag] = now;
    if (completion.status == CommandStatus::kOutcomeUnknown ||
        completion.status == CommandStatus::kNotSent) {
      ++timed_out_;
    } else {
      ++(is_right(completion) ? answered_ : wrong_);
    }
  }
}

}  // namespace annulus::sim
