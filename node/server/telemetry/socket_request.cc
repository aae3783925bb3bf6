#include "node/server/telemetry/socket_request.h"

#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <string_view>

namespace annulus::tools {
namespace {

constexpr std::chrono::milliseconds kReplyTimeout{1'000};
constexpr std::size_t kRequestBytesMax = 4'096;

/// Whether the socket is ready by the deadline. It still looks once the deadline has passed,
/// because this process may be the one that was slow.
bool ready_by(int socket, short event, std::chrono::steady_clock::time_point deadline) {
  const auto left =
      std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now());
  pollfd waiting{socket, event, 0};
  return poll(&waiting, 1, static_cast<int>(std::max<std::int64_t>(left.count(), 0))) > 0;
}

}  // namespace

void TelemetryReply::send(const std::string& body, const std::string& type,
                          const std::string& status) {
  const dataplane::Descriptor client = std::move(client_);
  const std::string text = "HTTP/1.0 " + status + "\r\nContent-Type: " + type +
                           "\r\nContent-Length: " + std::to_string(body.size()) +
                           "\r\nConnection: close\r\n\r\n" + body;
  const auto deadline = std::chrono::steady_clock::now() + kReplyTimeout;
  for (std::string_view left = text; !left.empty() && ready_by(client.get(), POLLOUT, deadline);) {
    const ssize_t sent = ::send(client.get(), left.data(), left.size(), MSG_NOSIGNAL);
    if (sent <= 0) return;
    left.remove_prefix(static_cast<std::size_t>(sent));
  }
}

bool SocketRequest::receive() {
  std::array<char, 1'024> part{};
  while (text_.find("\r\n\r\n") == std::string::npos && text_.size() < kRequestBytesMax) {
    const ssize_t received = recv(client_.get(), part.data(), part.size(), 0);
    if (received < 0 && errno == EAGAIN && std::chrono::steady_clock::now() < deadline_) {
      return false;
    }
    if (received <= 0) break;
    text_.append(part.data(), static_cast<std::size_t>(received));
  }
  // A client that has asked nothing gets no reply.
  if (text_.empty()) shutdown(client_.get(), SHUT_RDWR);
  return true;
}

std::string SocketRequest::target() const {
  constexpr std::string_view kGet = "GET ";
  const std::size_t end = text_.find_first_of(" \r\n", kGet.size());
  // A query that was cut off could be taken for another one.
  if (!text_.starts_with(kGet) || end == std::string::npos) return "";
  return text_.substr(kGet.size(), end - kGet.size());
}

std::string SocketRequest::path() const {
  const std::string whole = target();
  return whole.substr(0, whole.find('?'));
}

std::string SocketRequest::query() const {
  const std::string whole = target();
  const std::size_t mark = whole.find('?');
  return mark == std::string::npos ? "" : whole.substr(mark + 1);
}

}  // namespace annulus::tools
