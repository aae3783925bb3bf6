// Executes a translated command (translation.h) on a replica, as scripts need it. It executes the
// native operation that a proxy would send, so both ways have one implementation.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>

#include "services/native/operation.h"

namespace annulus::statemachine::kv::redis {

class Call;

class NativeRunner {
 public:
  explicit NativeRunner(native::Context& context);
  ~NativeRunner();

  /// The following calls are part of the command that is answered in `outer`.
  void begin(const Replies& outer) { outer_ = &outer; }
  /// Reserves the command's growth, executes it and writes its reply. No collection is open.
  void run(Call& call);

 private:
  class Workspace;

  native::Context& context_;
  const Replies* outer_ = nullptr;
  std::unique_ptr<Workspace> workspace_;  // It is made when it is first needed.
};

}  // namespace annulus::statemachine::kv::redis
