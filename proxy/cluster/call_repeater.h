// Sends a SERVICE.CALL again when an entity has answered kTryAgain, as BlockingClient does. It
// repeats only a call that is alone on its connection, because later commands must not overtake
// it. One thread of the proxy owns it.
#pragma once

#include <cstdint>
#include <vector>

#include "proxy/connections/connection.h"
#include "proxy/protocol/commands/request.h"
#include "statemachine/client.h"
#include "statemachine/partition_map.h"

namespace annulus::proxy {

class CallRepeater {
 public:
  CallRepeater(statemachine::Client& client, Nanos deadline)
      : client_(client), deadline_(deadline) {}

  /// Call it after each request for one of the program's own services was sent or refused.
  void keep(const Connection& connection, const Request& request, Nanos now);
  /// Returns true if the call with this tag is on its way again.
  bool repeat(Connection& connection, std::uint64_t tag, Nanos now);

 private:
  struct KeptCall {
    Nanos repeat_until = 0;
    std::uint8_t service = 0;
    std::vector<std::byte> body;
  };

  statemachine::Client& client_;
  const Nanos deadline_;
  std::vector<KeptCall> calls_;  // by the index of the connection
};

}  // namespace annulus::proxy
