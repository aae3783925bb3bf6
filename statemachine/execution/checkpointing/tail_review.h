// Decides whether a key class gets a new piece of its tail at a cut, or a new image because that is
// smaller. A class stops recording as soon as the image wins, and does not begin if it won at the
// last cut. The caller must be the one that may touch the class. No decision changes a result.
#pragma once

#include <cstdint>

#include "statemachine/execution/execution_context.h"

namespace annulus::statemachine {

/// Call this when the piece's `bytes` have passed its `review_at`. It calls no service, but it may
/// trim the class's cached answers.
void review_open_tail(ExecutionContext& context, TailPiece& piece, std::uint32_t unit);
/// Call this when the class is sealed, after its piece has got its summary.
void review_sealed_tail(ExecutionContext& context, Cut& cut, std::uint32_t unit);

}  // namespace annulus::statemachine
