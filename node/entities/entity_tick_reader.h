// Tells a coordinator's TickGate which batches tick the clock of an entity service, and which may
// read it. One acceptor's core owns it.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "consensus/clock/tick_gate.h"
#include "statemachine/batch/batch_scanner.h"
#include "statemachine/service.h"

namespace annulus::tools {

/// Returns the ids of the entity services among `services`, which are indexed by id.
std::vector<std::uint8_t> entity_service_ids(
    std::span<const std::unique_ptr<statemachine::Service>> services);

class EntityTickReader final : public consensus::TickReader {
 public:
  /// `services` are the ids of the entity services.
  explicit EntityTickReader(std::vector<std::uint8_t> services);

  std::size_t clocks() const override { return services_.size(); }
  std::int64_t tick_ms(std::span<const std::byte> value, std::size_t clock) override;
  bool reads_clock(std::span<const std::byte> value, std::size_t clock) override;

 private:
  const std::vector<std::uint8_t> services_;
  statemachine::BatchScanner scanner_;
};

}  // namespace annulus::tools
