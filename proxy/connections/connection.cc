#include "proxy/connections/connection.h"

#include <linux/sockios.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>

namespace annulus::proxy {
namespace {

constexpr std::uint32_t kPiecesPerWrite = 64;

// These two set the connection's close_reason if they return true.
bool has_failed(Connection& connection, ssize_t result) {
  if (result >= 0 || errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR) return false;
  connection.close_reason = ProxyCounter::kCloseReset;
  return true;
}
bool has_failed(Connection& connection, TlsOutcome outcome) {
  const bool is_reset = outcome == TlsOutcome::kReset;
  if (!is_reset && outcome != TlsOutcome::kProtocolError &&
      outcome != TlsOutcome::kBadCertificate) {
    return false;
  }
  connection.close_reason = is_reset ? ProxyCounter::kCloseReset : ProxyCounter::kCloseTlsError;
  return true;
}

}  // namespace

std::optional<std::size_t> Connection::read(std::span<char> into) {
  if (tls != nullptr) {
    const auto [bytes, outcome] = tls->receive(into, hung_up);
    if (has_failed(*this, outcome)) return std::nullopt;
    bytes_sent = tls->socket_bytes_sent();
    readable = outcome == TlsOutcome::kMore;
    read_needs_room = outcome == TlsOutcome::kNeedsRoom;
    ended |= outcome == TlsOutcome::kEnded;
    return bytes;
  }
  const ssize_t got = recv(descriptor, into.data(), into.size(), 0);
  if (has_failed(*this, got)) return std::nullopt;
  const std::size_t added = got > 0 ? static_cast<std::size_t>(got) : 0;
  ended |= got == 0;
  // A short read has emptied the socket, and epoll reports what comes next.
  if (got == 0 || (added < into.size() && !hung_up)) readable = false;
  return added;
}

std::optional<std::size_t> Connection::write() {
  if (tls != nullptr) {
    readable |= tls->awaits_handshake_message();
    const auto [bytes, outcome] = tls->send(out);
    if (has_failed(*this, outcome)) return std::nullopt;
    bytes_sent = tls->socket_bytes_sent();
    // An event that announces input also says whether there is room, so it ends either wait.
    write_blocked = outcome == TlsOutcome::kNeedsRoom || outcome == TlsOutcome::kNeedsInput;
    return bytes;
  }
  std::array<iovec, kPiecesPerWrite> pieces;
  const msghdr message{.msg_iov = pieces.data(), .msg_iovlen = out.pieces(pieces)};
  std::size_t offered = 0;
  for (std::size_t i = 0; i < message.msg_iovlen; ++i) offered += pieces[i].iov_len;
  const ssize_t sent = message.msg_iovlen == 1
                           ? send(descriptor, pieces[0].iov_base, offered, MSG_NOSIGNAL)
                           : sendmsg(descriptor, &message, MSG_NOSIGNAL);
  if (has_failed(*this, sent)) return std::nullopt;
  const std::size_t taken = sent > 0 ? static_cast<std::size_t>(sent) : 0;
  bytes_sent += taken;
  write_blocked = taken < offered;
  return taken;
}

std::size_t Connection::write_with(std::string_view more) {
  std::array<iovec, kPiecesPerWrite> pieces;
  const std::uint32_t count = out.pieces(pieces);
  if (count == pieces.size()) return 0;
  pieces[count] = {const_cast<char*>(more.data()), more.size()};
  const msghdr message{.msg_iov = pieces.data(), .msg_iovlen = count + 1};
  const ssize_t sent = sendmsg(descriptor, &message, MSG_NOSIGNAL | MSG_MORE);
  const std::size_t taken = sent > 0 ? static_cast<std::size_t>(sent) : 0;
  bytes_sent += taken;
  return taken;
}

std::uint64_t Connection::bytes_delivered() const {
  int held = 0;
  if (ioctl(descriptor, SIOCOUTQ, &held) != 0) held = 0;
  return bytes_sent - static_cast<std::uint64_t>(held);
}

bool Connection::has_hung_up() const {
  pollfd waiting{descriptor, POLLRDHUP, 0};
  return poll(&waiting, 1, 0) > 0;
}

void Connection::close_socket() {
  // close_notify tells the client that no reply was cut off.
  if (tls != nullptr && !aborted && out.empty()) tls->finish();
  close(descriptor);
}

}  // namespace annulus::proxy
