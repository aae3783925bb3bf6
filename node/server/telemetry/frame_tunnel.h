// Where a server's only cluster port belongs to DPDK, a tool on that machine cannot reach the
// cluster. It sends `GET /tunnel` to a node's telemetry socket, and the server then passes frames
// between that connection and a spare UDP port. This file has both sides. Each has one thread.
#pragma once

#include <list>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "dataplane/link/link_transport.h"
#include "dataplane/udp/udp_socket.h"
#include "node/config.h"

namespace annulus::tools {

constexpr const char* kTunnelPath = "/tunnel";
/// A continuous backup has a connection of its own for the log, beside that of the other tools.
constexpr const char* kLogTunnelPath = "/log-tunnel";
/// With this query, kTunnelPath leads to a port that several surveys (survey.h) can share while a
/// backup runs. A server of release 0.8 ignores the query, and lends the port of the backups.
constexpr const char* kSurveyTunnelQuery = "survey";

enum class TunnelUse : std::uint8_t { kBackup, kLog, kSurvey };

/// The links of a tool over a device that carries single packets.
dataplane::LinkOptions tool_link_options();

/// Frames on a stream socket, each behind its length and the other side's endpoint. Never blocks.
class FrameStream {
 public:
  explicit FrameStream(dataplane::Descriptor socket) : socket_(std::move(socket)) {}

  int descriptor() const { return socket_.get(); }
  bool is_closed() const { return is_closed_; }
  /// Drops the frame if too many wait, as a network would.
  void queue(const dataplane::Endpoint& peer, std::span<const std::byte> head,
             std::span<const std::byte> payload, dataplane::Priority priority = {});
  void flush();
  /// Returns false if no whole frame has arrived.
  bool next(dataplane::RxFrame& frame, dataplane::Priority& priority);

 private:
  dataplane::Descriptor socket_;
  std::vector<std::byte> unsent_;
  std::vector<std::byte> received_;
  std::size_t taken_ = 0;  // of received_
  bool is_closed_ = false;
};

/// The server's side of one spare port. The links end here, because a link that went through
/// the tunnel would take the pauses between polls for congestion.
class TunnelServer {
 public:
  explicit TunnelServer(std::unique_ptr<dataplane::Transport> device)
      : device_(std::move(device)) {}

  /// Closes the connection if there are as many for that use as it may have.
  void accept(dataplane::Descriptor connection, TunnelUse use);
  /// Call it every millisecond or so while busy().
  void poll();
  bool busy() const { return !tools_.empty(); }

 private:
  struct Tool {
    FrameStream stream;
    TunnelUse use;
  };

  void discard_received();
  void deliver(const dataplane::RxFrame& frame);
  void send_from(FrameStream& stream, Nanos now);

  std::unique_ptr<dataplane::Transport> device_;
  // The links exist only while busy(): nobody would keep them alive in between.
  std::optional<dataplane::LinkTransport> links_;
  std::list<Tool> tools_;
  dataplane::TscClock clock_;
};

/// The tool's side: a transport that sends from the spare port of the server behind
/// `socket_path`. That server wants a proof of the cluster's secret, and then seals the packets
/// itself.
Result<std::unique_ptr<dataplane::Transport>> open_tunnel(const ClusterConfig& cluster,
                                                          const std::string& socket_path,
                                                          const char* path, const char* query = "");

}  // namespace annulus::tools
