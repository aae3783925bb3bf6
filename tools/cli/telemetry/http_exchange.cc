#include "tools/cli/telemetry/http_exchange.h"

#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <string_view>

namespace annulus::tools {
namespace {

constexpr std::chrono::milliseconds kRequestTimeout{200};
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

std::optional<HttpRequest> accept_request(int listener) {
  const int client = accept4(listener, nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK);
  if (client < 0) return std::nullopt;
  HttpRequest request{.reply = TelemetryReply(dataplane::Descriptor(client))};
  const auto deadline = std::chrono::steady_clock::now() + kRequestTimeout;
  std::string text;
  std::array<char, 1'024> part{};
  while (text.find("\r\n\r\n") == std::string::npos && text.size() < kRequestBytesMax &&
         ready_by(client, POLLIN, deadline)) {
    const ssize_t received = recv(client, part.data(), part.size(), 0);
    if (received <= 0) break;
    text.append(part.data(), static_cast<std::size_t>(received));
  }
  // A browser connects in advance, and would take a reply for that of its next request.
  if (text.empty()) return std::nullopt;
  constexpr std::string_view kGet = "GET ";
  const std::size_t end = text.find_first_of(" \r\n", kGet.size());
  // A query that was cut off could be taken for another one.
  if (!text.starts_with(kGet) || end == std::string::npos) return request;
  const std::string target = text.substr(kGet.size(), end - kGet.size());
  const std::size_t mark = target.find('?');
  request.path = target.substr(0, mark);
  if (mark != std::string::npos) request.query = target.substr(mark + 1);
  return request;
}

}  // namespace annulus::tools
