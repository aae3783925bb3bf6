// Merges the outputs (output_receiver.h) of a finished descriptor, and writes them to the receiving
// classes. The first worker owns those, and it begins no descriptor that touches one of them while
// earlier outputs may be undelivered. No other worker waits. The sequencer's core owns it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "statemachine/execution/worker/executor.h"

namespace annulus::statemachine {

/// For the first worker: whether the descriptor has to wait for the delivery of earlier outputs.
bool awaits_outputs(const ExecutionContext& context, const Descriptor& descriptor);

class OutputDelivery {
 public:
  /// `executor` is the first worker's. Nothing may be queued in it during a delivery.
  OutputDelivery(const ExecutionContext& context, Executor& executor)
      : context_(context), executor_(executor) {}

  /// Delivers for all services, when the descriptor is retired.
  void deliver_all(const Descriptor& descriptor);
  void deliver(const Descriptor& descriptor, std::uint8_t service, ServiceCaller::Mode mode);

 private:
  struct Source {
    const OutputBuffer::Item* item;
    const std::byte* bytes;
  };

  void merge(const Descriptor& descriptor, std::uint8_t service);
  bool execute(std::uint8_t service);

  const ExecutionContext& context_;
  Executor& executor_;
  std::vector<Source> sources_;
  std::vector<std::byte> merged_;
  std::vector<std::byte> body_;
};

}  // namespace annulus::statemachine
