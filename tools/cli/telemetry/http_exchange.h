// One HTTP request and its reply, on a connection that is closed afterwards. The telemetry sockets
// and the metrics port are served by the main thread, so a slow client is cut off at a deadline.
#pragma once

#include <optional>
#include <string>

#include "dataplane/udp/udp_socket.h"

namespace annulus::tools {

/// The connection of a request that has not been answered yet.
class TelemetryReply {
 public:
  explicit TelemetryReply(dataplane::Descriptor client) : client_(std::move(client)) {}
  /// Answers, and closes the connection. Takes a second at most.
  void send(const std::string& body, const std::string& type = "application/json",
            const std::string& status = "200 OK");
  /// Hands the connection over to another protocol. It does not block.
  dataplane::Descriptor release() { return std::move(client_); }

 private:
  dataplane::Descriptor client_;
};

/// `GET PATH?QUERY`. The path is empty for any other request.
struct HttpRequest {
  std::string path;
  std::string query;
  TelemetryReply reply;
};

/// Accepts a connection, if one is waiting, and reads its request. Takes 200 ms at most.
std::optional<HttpRequest> accept_request(int listener);

}  // namespace annulus::tools
