#include "perf/instruction_driver/checked_load.h"

#include <algorithm>
#include <string>

namespace annulus::perf {
namespace {

constexpr std::uint32_t kSessions = 8;
constexpr std::uint32_t kSessionWindow = 1'024;

}  // namespace

CheckedLoad::CheckedLoad(CountedCluster& cluster, std::uint32_t batch_commands)
    : cluster_(cluster),
      client_(cluster.make_client(batch_commands, *this)),
      wave_commands_(kWaveBatches * batch_commands) {}

Status CheckedLoad::open_sessions() {
  const Nanos deadline = cluster_.now() + cluster_.patience();
  while (sessions_.size() < kSessions) {
    const auto session = client_.open_session(kSessionWindow);
    if (!session) return session.error();
    sessions_.push_back(*session);
    while (!client_.session_ready(*session)) {
      if (cluster_.now() > deadline) return Error{"the cluster did not open a session"};
      cluster_.run_round(*this);
    }
  }
  return {};
}

Status CheckedLoad::run(std::span<const PlannedCommand> commands) {
  commands_ = commands;
  submitted_ = 0;
  answered_ = 0;
  const Nanos deadline = cluster_.now() + cluster_.patience();
  while (status_ && answered_ < commands.size()) {
    if (cluster_.now() > deadline) {
      return Error{"the cluster answered only " + std::to_string(answered_) + " of " +
                   std::to_string(commands.size()) + " commands"};
    }
    cluster_.run_round(*this);
  }
  return status_;
}

std::uint64_t CheckedLoad::batches() const {
  return client_.counters()[statemachine::ClientCounter::kBatches].get();
}

dataplane::PollResult CheckedLoad::poll(Nanos now, std::uint32_t budget) {
  const std::uint32_t submitted = status_ && answered_ == submitted_ ? submit_wave(now) : 0;
  dataplane::PollResult result = client_.poll(now, budget);
  result.work += submitted;
  return result;
}

std::uint32_t CheckedLoad::submit_wave(Nanos now) {
  std::uint32_t count = 0;
  for (; count < wave_commands_ && submitted_ < commands_.size(); ++count, ++submitted_) {
    const PlannedCommand& command = commands_[submitted_];
    std::span<std::byte> body;
    const auto outcome =
        client_.submit(sessions_[submitted_ % kSessions], command.service, command.flags,
                       static_cast<std::uint32_t>(command.body.size()), submitted_, now, body);
    if (outcome != statemachine::SubmitOutcome::kAccepted) {
      status_ = Error{"the client did not accept command " + std::to_string(submitted_) +
                      ", so a wave does not fit its windows"};
      break;
    }
    std::ranges::copy(command.body, body.begin());
  }
  return count;
}

void CheckedLoad::on_completions(std::span<const statemachine::Completion> completions, Nanos) {
  answered_ += completions.size();
  for (const statemachine::Completion& completion : completions) {
    const auto& expected = commands_[completion.tag].reply;
    if (completion.status != statemachine::CommandStatus::kOk) {
      status_ = Error{"command " + std::to_string(completion.tag) +
                      " failed: " + to_string(completion.status)};
    } else if (expected && !std::ranges::equal(completion.reply, *expected)) {
      status_ = Error{"the reply to command " + std::to_string(completion.tag) +
                      " differs from that of sequential execution"};
    }
  }
}

}  // namespace annulus::perf
