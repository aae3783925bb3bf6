// A worker sizes its turns for commands of a few hundred instructions. A service whose calls take
// many thousands counts them here, and the worker then ends its turn within a batch.
#pragma once

#include <cstdint>

namespace annulus::statemachine {

constexpr std::uint32_t kCostlyCallsPerTurn = 64;

/// Whoever limits a loop by it resets it first. No result may depend on it.
[[gnu::tls_model("initial-exec")]] inline thread_local constinit std::uint32_t costly_calls = 0;

}  // namespace annulus::statemachine
