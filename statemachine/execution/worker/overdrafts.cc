#include "statemachine/execution/worker/overdrafts.h"

namespace annulus::statemachine {

Overdrafts::Overdrafts(const std::vector<Service*>& services, ServiceCaller& caller)
    : caller_(caller) {
  for (std::size_t id = 0; id < services.size(); ++id) {
    MemoryLimit* const limit = services[id] != nullptr ? services[id]->memory_limit() : nullptr;
    if (limit != nullptr) limits_.push_back({static_cast<std::uint8_t>(id), limit});
  }
}

void Overdrafts::begin() {
  for (const Limited& each : limits_) each.limit->begin_overdraft();
}

void Overdrafts::repay(const AtomicCommand& command) {
  const auto parts = caller_.router().parts_of(command).value_or(std::span<const AtomicCommand>());
  for (const auto& [service, limit] : limits_) {
    while (limit->make_repayment(parts, body_)) {
      const std::uint64_t used = limit->used_bytes();
      caller_.outputs().place_at(&command.body.back());
      caller_.execute(service, Command{nullptr, body_}, false);
      caller_.outputs().place_at(nullptr);
      CHECK(limit->used_bytes() < used);
    }
  }
}

}  // namespace annulus::statemachine
