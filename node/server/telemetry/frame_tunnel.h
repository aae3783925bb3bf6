// Where a server's only cluster port belongs to DPDK, a backup on that machine cannot reach the
// cluster. It sends `GET /tunnel` to a node's telemetry socket, and the server then passes frames
// between that connection and a spare UDP port. This file has both sides. Each has one thread.
#pragma once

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

/// The links of a backup over a device that carries single packets.
dataplane::LinkOptions backup_link_options();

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

/// The server's side. It has one connection for each path. The links end here, because a link that
/// went through the tunnel would take the pauses between polls for congestion.
class TunnelServer {
 public:
  explicit TunnelServer(std::unique_ptr<dataplane::Transport> device)
      : device_(std::move(device)) {}

  void accept(dataplane::Descriptor connection, bool is_for_log);
  /// Call it every millisecond or so while busy().
  void poll();
  bool busy() const { return stream_ || log_stream_; }

 private:
  void deliver(const dataplane::RxFrame& frame);
  void send_from(std::optional<FrameStream>& stream, Nanos now);

  std::unique_ptr<dataplane::Transport> device_;
  // The links exist only while busy(): nobody would keep them alive in between.
  std::optional<dataplane::LinkTransport> links_;
  std::optional<FrameStream> stream_;
  std::optional<FrameStream> log_stream_;
  dataplane::TscClock clock_;
};

/// The backup's side: a transport that sends from the spare port of the server behind
/// `socket_path`. That server wants a proof of the cluster's secret, and then seals the packets
/// itself.
Result<std::unique_ptr<dataplane::Transport>> open_tunnel(const ClusterConfig& cluster,
                                                          const std::string& socket_path,
                                                          const char* path = kTunnelPath);

}  // namespace annulus::tools
