// The error for a command that has gone to the cluster and has come back unexecuted. Its code
// depends on the rest of its pipeline. The Dispatcher calls this.
#pragma once

#include <string>

#include "proxy/connections/pipeline.h"
#include "proxy/protocol/commands/reply_shape.h"
#include "statemachine/client.h"

namespace annulus::proxy {

/// Returns whether the command has changed nothing, and may succeed if it is sent again.
inline bool is_unexecuted(ReplyShape shape, statemachine::CommandStatus status) {
  using enum statemachine::CommandStatus;
  if (status == kOk) return false;
  if (shape == ReplyShape::kEvents && status == kOutcomeUnknown) return true;  // It only reads.
  const bool is_service = shape == ReplyShape::kService || shape == ReplyShape::kEvents;
  return status == kNotSent || (status == kTryAgain && is_service);
}

/// Returns the error for such a command. go-redis repeats a pipeline on TRYAGAIN as on LOADING.
std::string refuse_unexecuted(Pipeline& pipeline, const statemachine::Completion& completion);

}  // namespace annulus::proxy
