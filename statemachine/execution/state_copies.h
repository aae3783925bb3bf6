// The engine's side of checkpoints and state transfer: it copies the whole state when the network
// stage asks for that, and installs the copy of a peer. It runs on the sequencer's core.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "consensus/delivery.h"
#include "consensus/state_exchange.h"
#include "statemachine/execution/sequencer.h"
#include "statemachine/storage/state_image.h"

namespace annulus::statemachine {

class StateCopies {
 public:
  /// `on_replaced` is called with the instance of a new state, or with 0 if the state is empty
  /// after a failed installation. The other arguments outlive it.
  StateCopies(ExecutionContext& context, Sequencer& sequencer, const Publisher& publisher,
              consensus::StateExchange& exchange, WorkerCounters& counters,
              std::function<void(consensus::Instance)> on_replaced);

  /// Takes a delivery without a value. Returns false until the workers are idle.
  bool take(const consensus::Delivery& delivery);
  bool is_busy() const { return checkpoint_ || transfer_ || installer_; }
  bool is_installing() const { return installer_.has_value(); }
  /// Does one step. Returns false while nothing may be executed.
  bool step(Nanos now);

 private:
  struct Copy {
    Copy(const StateParts& parts, consensus::CopyMemory& its_memory, bool hashed)
        : copier(parts, its_memory, hashed), memory(its_memory) {}
    StateCopier copier;
    consensus::CopyMemory& memory;
    std::optional<Nanos> paused_since;
    Nanos paused_for = 0;

    bool is_done() const { return copier.pass() == StateCopier::Pass::kDone; }
    bool is_over() const { return is_done() || copier.pass() == StateCopier::Pass::kFailed; }
  };

  bool step(Copy& copy, Nanos now);
  void end_checkpoint();
  void end_transfer();
  void step_installer();

  const EngineOptions& options_;
  const bool has_owners_;  // as in ExecutionMode
  const StateParts parts_;
  Sequencer& sequencer_;
  const Publisher& publisher_;
  consensus::StateExchange& exchange_;
  WorkerCounters& counters_;
  const std::function<void(consensus::Instance)> on_replaced_;
  std::optional<Copy> checkpoint_;
  std::optional<Copy> transfer_;
  std::optional<StateInstaller> installer_;
};

}  // namespace annulus::statemachine
