#include "node/entity_harness.h"

#include <algorithm>
#include <optional>
#include <stdexcept>

#include "node/simulation/sequential_service.h"
#include "services/entity/entity_counters.h"
#include "services/entity/entity_protocol.h"
#include "statemachine/batch/timer_flags.h"

namespace annulus::tools {
namespace {

/// Runs the due timers. With `postpones`, it treats those that do not fit as a TimerDriver does.
void run_harness_timers(SequentialService& service, bool postpones) {
  namespace protocol = statemachine::entity;
  const protocol::TimerStatus status =
      protocol::decode_timer_status(service.read(protocol::timer_status_request())).value();
  for (const std::uint32_t key_class : status.due_classes) {
    for (std::optional<std::uint32_t> growth = 0; growth;) {
      statemachine::Answer answer =
          service.execute(protocol::run_timers_request(key_class, *growth), false);
      if (postpones && answer.status == statemachine::CommandStatus::kNoSpace) {
        answer = service.execute(protocol::run_timers_request(key_class), false,
                                 statemachine::kPostponeTimers);
      }
      growth = protocol::next_timer_growth(*growth, answer.bytes);
    }
  }
}

}  // namespace

EntityHarness::EntityHarness(const ServiceMaker& service, Time start, std::uint32_t memory_mb) {
  if (!service.has_entities || memory_mb == 0) {
    throw std::invalid_argument("EntityHarness needs a service from entity_service(), and memory");
  }
  service_ = std::make_unique<SequentialService>(
      service, SimulationOptions{.generate = {}, .memory_mb = memory_mb});
  move_to(start);
}

EntityHarness::~EntityHarness() = default;

statemachine::Answer EntityHarness::run(const std::string& command) {
  if (service_->is_request(command)) {
    return {statemachine::CommandStatus::kMalformed,
            std::string(statemachine::entity::kReservedBytes)};
  }
  return service_->execute(command, is_read_only(service_->service(), command));
}

void EntityHarness::advance(std::chrono::milliseconds duration) {
  namespace protocol = statemachine::entity;
  if (duration.count() < 0 || duration > Time::max() - now_) {
    throw std::invalid_argument("advance() was given a negative or endless duration");
  }
  const Time end = now_ + duration;
  do {
    const std::string reply = service_->read(protocol::timer_status_request());
    const Time next{
        std::chrono::milliseconds(protocol::decode_timer_status(reply).value().earliest_ms)};
    // Without a later time, there is no timer, or the first one is waiting for memory.
    move_to(next > now_ ? std::min(next, end) : end);
  } while (now_ < end);
  // If timers were postponed earlier, the loop would stop at each of their retries.
  run_harness_timers(*service_, /*postpones=*/true);
}

void EntityHarness::move_to(Time time) {
  namespace protocol = statemachine::entity;
  const auto time_ms = static_cast<std::uint64_t>(time.time_since_epoch().count());
  const statemachine::Answer answer = service_->execute(protocol::tick_request(time_ms), false);
  if (answer.status != statemachine::CommandStatus::kOk) {
    throw std::invalid_argument("the clock cannot show a time before 1970 or so far ahead");
  }
  now_ = time;
  run_harness_timers(*service_, /*postpones=*/false);
}

void EntityHarness::set_version(std::uint16_t version) { service_->set_version(version); }

std::vector<std::string> EntityHarness::events(std::string_view entity) {
  return service_->events(entity);
}

std::uint64_t EntityHarness::counter(std::string_view name) const {
  for (const auto& [its_name, total] : service_->service().owned()->entity_counters()->totals()) {
    if (its_name == name) return total;
  }
  return 0;
}

}  // namespace annulus::tools
