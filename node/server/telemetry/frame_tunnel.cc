#include "node/server/telemetry/frame_tunnel.h"

#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>

#include "consensus/wire/messages.h"
#include "dataplane/frame.h"
#include "dataplane/random_epoch.h"
#include "dataplane/wire_int.h"
#include "node/server/telemetry/request_proof.h"
#include "node/server/telemetry/telemetry.h"

namespace annulus::tools {
namespace {

constexpr std::size_t kUnsentBytesMax = 8U << 20U;
constexpr std::size_t kReceiveBytes = 256U << 10U;
/// The server's thread has other duties, so one poll moves no more frames in each direction.
constexpr std::size_t kFramesPerPoll = 128;
constexpr std::ptrdiff_t kTunneledSurveysMax = 16;
/// This many bursts are more than the queue of a spare port holds.
constexpr int kDiscardedBurstsMax = 16;

struct TunnelFrameHead {
  u32le address;
  u16le port;
  u16le bytes;
  dataplane::Priority priority;
};

/// The server's first bytes describe its device. If it is busy, it closes instead.
struct TunnelWelcome {
  static constexpr std::uint32_t kMagic = 0x4e555441;  // "ATUN"
  u32le magic;
  u32le address;
  u32le port;
};

class TunnelTransport final : public dataplane::Transport {
 public:
  TunnelTransport(dataplane::Descriptor socket, const TunnelWelcome& welcome)
      : stream_(std::move(socket)), welcome_(welcome) {}

  std::uint32_t receive(Nanos /*now*/, std::span<dataplane::RxFrame> frames) override {
    std::uint32_t count = 0;
    dataplane::Priority unused{};
    while (count < frames.size() && stream_.next(frames[count], unused)) ++count;
    return count;
  }
  void transmit(Nanos /*now*/, std::span<dataplane::TxFrame> frames) override {
    for (dataplane::TxFrame& frame : frames) {
      stream_.queue(frame.to, frame.head, frame.payload.bytes(), frame.priority);
      frame.payload.reset();
    }
    stream_.flush();
  }
  Nanos flush(Nanos /*now*/) override {
    stream_.flush();
    return kNever;
  }
  Status join(const dataplane::Endpoint& /*group*/) override {
    return Error{"a tunnel carries no multicast"};
  }
  dataplane::Endpoint endpoint() const override {
    return {welcome_.address, static_cast<std::uint16_t>(welcome_.port)};
  }
  std::uint32_t frame_bytes_max() const override { return dataplane::kLinkFrameBytesMax; }
  /// A closed socket would always be readable.
  int wait_descriptor() const override { return stream_.is_closed() ? -1 : stream_.descriptor(); }

 private:
  FrameStream stream_;
  const TunnelWelcome welcome_;
};

/// A server that refuses the proof says why in an HTTP reply. One that is busy only closes.
std::string why_no_tunnel(int socket) {
  std::array<char, 1'024> rest{};
  recv(socket, rest.data(), rest.size() - 1, MSG_WAITALL);
  const std::string reply = rest.data();
  const std::size_t body = reply.find("\r\n\r\n");
  if (body != std::string::npos) return reply.substr(body + 4);
  return "the server gives no access to its DPDK port, which serves one backup at a time";
}

}  // namespace

dataplane::LinkOptions tool_link_options() {
  return {.incarnation = dataplane::random_epoch(), .reassembly_buffers = 256, .peers_max = 64};
}

void FrameStream::queue(const dataplane::Endpoint& peer, std::span<const std::byte> head,
                        std::span<const std::byte> payload, dataplane::Priority priority) {
  const std::size_t bytes = head.size() + payload.size();
  if (unsent_.size() > kUnsentBytesMax || bytes > UINT16_MAX) return;
  const TunnelFrameHead prefix{peer.address, peer.port, static_cast<std::uint16_t>(bytes),
                               priority};
  for (const std::span<const std::byte> part :
       {std::as_bytes(std::span{&prefix, 1}), head, payload}) {
    unsent_.insert(unsent_.end(), part.begin(), part.end());
  }
}

void FrameStream::flush() {
  if (unsent_.empty()) return;
  const ssize_t sent =
      send(socket_.get(), unsent_.data(), unsent_.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
  if (sent > 0) unsent_.erase(unsent_.begin(), unsent_.begin() + sent);
  is_closed_ |= sent < 0 && errno != EAGAIN && errno != EINTR;
}

bool FrameStream::next(dataplane::RxFrame& frame, dataplane::Priority& priority) {
  while (true) {
    const std::span<const std::byte> left = std::span{received_}.subspan(taken_);
    const auto* const head = reinterpret_cast<const TunnelFrameHead*>(left.data());
    if (left.size() >= sizeof *head && left.size() - sizeof *head >= head->bytes) {
      priority = head->priority;
      frame = {{head->address, head->port},
               dataplane::copy_to_heap(left.subspan(sizeof *head, head->bytes))};
      taken_ += sizeof *head + head->bytes;
      return true;
    }
    std::array<std::byte, kReceiveBytes> part;
    const ssize_t count = recv(socket_.get(), part.data(), part.size(), MSG_DONTWAIT);
    is_closed_ |= count == 0 || (count < 0 && errno != EAGAIN && errno != EINTR);
    if (count <= 0) return false;
    received_.erase(received_.begin(), received_.end() - std::ssize(left));
    received_.insert(received_.end(), part.begin(), part.begin() + count);
    taken_ = 0;
  }
}

void TunnelServer::accept(dataplane::Descriptor connection, TunnelUse use) {
  poll();  // The previous tool may have just ended.
  const std::ptrdiff_t most = use == TunnelUse::kSurvey ? kTunneledSurveysMax : 1;
  if (std::ranges::count(tools_, use, &Tool::use) == most) return;
  const dataplane::Endpoint own = device_->endpoint();
  const TunnelWelcome welcome{TunnelWelcome::kMagic, own.address, std::uint32_t{own.port}};
  if (send(connection.get(), &welcome, sizeof welcome, MSG_NOSIGNAL) != sizeof welcome) return;
  if (!busy()) discard_received();
  // New links drop what is on its way to the previous backup. The log's reader just asks again.
  if (!busy() || use == TunnelUse::kBackup) links_.emplace(*device_, tool_link_options());
  tools_.push_back({FrameStream(std::move(connection)), use});
}

/// Late answers to an earlier tool say nothing about the present.
void TunnelServer::discard_received() {
  for (int burst = 0; burst < kDiscardedBurstsMax; ++burst) {
    std::array<dataplane::RxFrame, kFramesPerPoll> frames;
    (void)device_->receive(clock_.now(), frames);
  }
}

void TunnelServer::deliver(const dataplane::RxFrame& frame) {
  using consensus::MessageType;
  const auto head = frame.head.bytes();
  constexpr std::size_t kTypeAt = offsetof(dataplane::FrameHeader, type);
  const auto type = head.size() > kTypeAt ? static_cast<MessageType>(head[kTypeAt]) : MessageType{};
  const bool is_of_log = type == MessageType::kValue || type == MessageType::kBackupAnswer ||
                         type == MessageType::kTrimmed;
  for (Tool& tool : tools_) {
    const bool is_wanted =
        tool.use == TunnelUse::kLog ? type != MessageType::kStateChunk : !is_of_log;
    if (is_wanted) tool.stream.queue(frame.from, head, frame.payload.bytes());
  }
}

void TunnelServer::poll() {
  if (!links_) return;
  const Nanos now = clock_.now();
  std::array<dataplane::RxFrame, kFramesPerPoll> frames;
  for (dataplane::RxFrame& frame : std::span{frames}.first(links_->receive(now, frames))) {
    deliver(frame);
    frame = {};
  }
  for (Tool& tool : tools_) send_from(tool.stream, now);
  tools_.remove_if([](const Tool& tool) { return tool.stream.is_closed(); });
  links_->flush(now);
  if (!busy()) links_.reset();
}

void TunnelServer::send_from(FrameStream& stream, Nanos now) {
  dataplane::RxFrame outbound;
  dataplane::Priority priority{};
  for (std::size_t i = 0; i < kFramesPerPoll && stream.next(outbound, priority); ++i) {
    dataplane::TxFrame frame{outbound.from, outbound.head.bytes(), {}, priority};
    if (frame.head.size() > dataplane::kHeadBytesMax) {
      frame.payload = dataplane::copy_to_heap(frame.head.subspan(dataplane::kHeadBytesMax));
      frame.head = frame.head.first(dataplane::kHeadBytesMax);
    }
    if (!frame.to.multicast()) links_->transmit(now, {&frame, 1});
  }
  stream.flush();
}

Result<std::unique_ptr<dataplane::Transport>> open_tunnel(const ClusterConfig& cluster,
                                                          const std::string& socket_path,
                                                          const char* path, const char* query) {
  const Result<std::string> request = prove_request(cluster, socket_path, path, query);
  if (!request) return request.error();
  auto socket = request_telemetry(socket_path, *request, std::chrono::seconds(5));
  if (!socket) return socket.error();
  TunnelWelcome welcome{};
  if (recv(socket->get(), &welcome, sizeof welcome, MSG_WAITALL) != sizeof welcome ||
      welcome.magic != TunnelWelcome::kMagic) {
    return Error{socket_path + ": " + why_no_tunnel(socket->get())};
  }
  return std::unique_ptr<dataplane::Transport>(
      std::make_unique<TunnelTransport>(std::move(socket).value(), welcome));
}

}  // namespace annulus::tools
