// What the metrics port answers. That port has no password, so this class is given only the
// registry, and only to read. It cannot reach the handlers of the telemetry sockets, which change
// the membership, pause a worker or send packets.
#pragma once

#include <string>

#include "dataplane/counters.h"

namespace annulus::tools {

class MetricsServer {
 public:
  /// `registry` outlives the server.
  MetricsServer(const dataplane::Registry& registry, std::string process)
      : registry_(registry), process_(std::move(process)) {}

  /// Answers one connection that waits at `listener`: `GET /metrics`, `GET /json`, or else 404.
  void answer_one(int listener) const;

 private:
  const dataplane::Registry& registry_;
  const std::string process_;
};

}  // namespace annulus::tools
