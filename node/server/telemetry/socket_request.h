// One request on a node's unix socket, and its reply. The tools of all releases send a GET line and
// expect a reply that begins with "HTTP/1.0". Some requests take the connection over without any
// reply, which is why HttpServer does not serve these sockets.
#pragma once

#include <chrono>
#include <string>
#include <utility>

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

/// Collects `GET PATH?QUERY` from a non-blocking connection.
class SocketRequest {
 public:
  explicit SocketRequest(dataplane::Descriptor client) : client_(std::move(client)) {}

  /// Reads what has arrived, and never waits. Returns true once no more is to be expected. Call it
  /// when descriptor() is readable, and at the deadline().
  bool receive();
  int descriptor() const { return client_.get(); }
  std::chrono::steady_clock::time_point deadline() const { return deadline_; }

  /// The path is empty for any other request.
  std::string path() const;
  std::string query() const;
  TelemetryReply take_reply() { return TelemetryReply(std::move(client_)); }

 private:
  static constexpr std::chrono::seconds kTimeout{2};

  std::string target() const;

  dataplane::Descriptor client_;
  std::chrono::steady_clock::time_point deadline_ = std::chrono::steady_clock::now() + kTimeout;
  std::string text_;
};

}  // namespace annulus::tools
