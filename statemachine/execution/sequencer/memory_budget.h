// Lets workers execute without checking the memory limit. It knows for each service a lower bound
// on the room that is left, and takes the growth bound of every batch off it. While the bounds fit,
// no command can be refused for lack of memory. The sequencer owns it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "statemachine/execution/descriptor.h"
#include "statemachine/execution/memory_limit.h"
#include "statemachine/execution/outputs/output_receiver.h"

namespace annulus::statemachine {

class MemoryBudget {
 public:
  enum class CutUrgency : std::uint8_t { kNone, kWanted, kNeeded };

  /// A restart may as well wait for all of a smaller state. The workers must be idle.
  static bool is_slow_to_load(Service* service) {
    constexpr std::uint64_t kQuickLoadBytes = 32U << 20U;
    const MemoryLimit* const limit = service != nullptr ? service->memory_limit() : nullptr;
    return limit != nullptr && limit->used_bytes() >= kQuickLoadBytes;
  }

  /// Returns false, with nothing charged, if the growth may not fit.
  bool charge(const Growth& growth) {
    if (growth.services == 0 && !growth.has_outputs) return true;
    if (!is_known_ || std::ranges::any_of(accounts_, [&growth](const Account& account) {
          return account.room < account.cost_of(growth);
        })) {
      return false;
    }
    for (Account& account : accounts_) {
      account.room -= account.cost_of(growth);
      if (growth.has_outputs) account.output_reserve = 0;
    }
    return true;
  }

  /// Asks the services for the room that is really free. The workers must be idle.
  void refresh(const std::vector<Service*>& services) {
    accounts_.clear();
    for (std::size_t id = 0; id < services.size(); ++id) {
      // Any other service checks its limit itself, on the one worker that executes it.
      const OwnedService* const owned = services[id] == nullptr ? nullptr : services[id]->owned();
      if (owned == nullptr) continue;
      const std::uint64_t room = owned->room();
      set_room(static_cast<std::uint8_t>(id), *owned,
               room - std::min(room, owned->unfreed_bytes()));
      accounts_.back().is_slow_to_load = is_slow_to_load(services[id]);
    }
    is_known_ = true;
  }
  /// For a state that is being loaded. A service that is not named checks its limit itself.
  void set_room(std::uint8_t id, const OwnedService& service, std::uint64_t room) {
    const OutputReceiver* const receiver = service.output_receiver();
    accounts_.push_back({service_bit(id), room, receiver != nullptr ? receiver->reserve_bytes() : 0,
                         service.growth_allowance(), room});
    is_known_ = true;
  }
  /// What is left of the service's room.
  std::uint64_t room_of(std::uint8_t id) const {
    std::uint64_t room = is_known_ ? UINT64_MAX : 0;
    for (const Account& account : accounts_) {
      if (account.bit == service_bit(id)) room = std::min(room, account.room);
    }
    return room;
  }
  /// A loading replica answers only while the growth of the commands that wait for their classes
  /// fits. So this asks for a checkpoint each time that the descriptors have added up to a quarter
  /// of a service's room. Scripts do not wait, and so count by their size.
  CutUrgency count_for_restart(const Descriptor& descriptor) {
    constexpr std::uint64_t kCommandsMin = 1'024;
    constexpr std::uint64_t kBytesMin = 1U << 20U;
    const Growth& growth = descriptor.growth;
    const std::uint64_t bytes =
        std::min(growth.bytes, ordinary_growth(descriptor.commands_end, descriptor.entries.size()));
    for (const Account& account : accounts_) {
      const std::uint64_t quarter = account.measured_room / 4;
      // No checkpoint could follow so few bytes quickly enough.
      const bool counts_bytes = account.is_slow_to_load && quarter >= kBytesMin;
      if ((account.allowance == 0 && !counts_bytes) || (account.bit & growth.services) == 0)
        continue;
      counted_ += account.allowance != 0 ? account.cost_of(growth) : bytes;
      if (counted_ < std::max(quarter, kCommandsMin * account.allowance)) continue;
      counted_ = 0;
      return account.allowance != 0 ? CutUrgency::kWanted : CutUrgency::kNeeded;
    }
    return CutUrgency::kNone;
  }
  /// The state or a limit has changed in a way that was not charged.
  void forget() { is_known_ = false; }

 private:
  struct Account {
    std::uint32_t bit = 0;
    std::uint64_t room = 0;
    std::uint64_t output_reserve = 0;  // The first batch with outputs pays it for all.
    std::uint64_t allowance = 0;
    std::uint64_t measured_room = 0;
    bool is_slow_to_load = true;

    std::uint64_t cost_of(const Growth& growth) const {
      const std::uint64_t bytes = growth.bytes + allowance * growth.declared_commands;
      return ((bit & growth.services) != 0 ? bytes : 0) + (growth.has_outputs ? output_reserve : 0);
    }
  };
  std::vector<Account> accounts_;
  std::uint64_t counted_ = 0;
  bool is_known_ = false;
};

}  // namespace annulus::statemachine
