#include "tools/cli/telemetry/metrics_server.h"

#include "tools/cli/telemetry/http_exchange.h"
#include "tools/cli/telemetry/telemetry.h"

namespace annulus::tools {

void MetricsServer::answer_one(int listener) const {
  std::optional<HttpRequest> request = accept_request(listener);
  if (!request) return;
  if (request->path == "/metrics") {
    request->reply.send(prometheus_text(registry_), kPrometheusContentType);
  } else if (request->path == "/json") {
    request->reply.send(snapshot_json(registry_, process_));
  } else {
    request->reply.send("This port is read-only. It serves /metrics (Prometheus) and /json.\n",
                        "text/plain", "404 Not Found");
  }
}

}  // namespace annulus::tools
