#include "proxy/dispatch/unexecuted_command.h"

#include "proxy/protocol/commands/service_reply.h"
#include "services/kv/kv_codec.h"

namespace annulus::proxy {

std::string refuse_unexecuted(Pipeline& pipeline, const statemachine::Completion& completion) {
  pipeline.on_unexecuted();
  if (completion.status != statemachine::CommandStatus::kTryAgain) {
    return pipeline.refuse(kNotTakenInTime, Retry::kByLibrary, ProxyCounter::kNotAcceptedInTime);
  }
  const std::string error =
      service_error(completion.status, statemachine::kv::as_text(completion.reply));
  const std::string unavailable =
      pipeline.refuse("not executed: the service has answered " + error, Retry::kByApplication,
                      ProxyCounter::kNotAcceptedInTime);
  return pipeline.has_written() ? unavailable : error;
}

}  // namespace annulus::proxy
