#include "proxy/protocol/tls/tls_stream.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <utility>

namespace annulus::proxy {
namespace {

constexpr std::size_t kRecordBytesMax = SSL3_RT_MAX_PLAIN_LENGTH;
/// A read takes up to one full record, so a call moves as much as one without TLS does.
constexpr std::uint32_t kSocketReadsPerCall = 4;
constexpr std::uint32_t kRecordsPerSend = 8;
/// Bounds the work for a client that sends very small records.
constexpr std::uint32_t kRecordsPerReceive = 256;
/// One call sends at most this many chunks of a reply chain, enough for kRecordsPerSend records.
constexpr std::uint32_t kChunksPerSend = 65;
/// A client that asks for key updates, and never reads the answers, is not read beyond this.
constexpr std::size_t kUnsentBytesMax = 2 * kRecordBytesMax;

bool socket_would_block() { return errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR; }

/// Copies as many bytes as fit from the start of `pieces`, and removes them there.
std::size_t gather(std::span<iovec>& pieces, std::span<char> into) {
  std::size_t filled = 0;
  while (!pieces.empty() && filled < into.size()) {
    iovec& piece = pieces.front();
    const std::size_t part = std::min(piece.iov_len, into.size() - filled);
    std::memcpy(into.data() + filled, piece.iov_base, part);
    filled += part;
    piece = {static_cast<char*>(piece.iov_base) + part, piece.iov_len - part};
    if (piece.iov_len == 0) pieces = pieces.subspan(1);
  }
  return filled;
}

}  // namespace

std::unique_ptr<TlsStream> TlsStream::create(const TlsContext& context, int descriptor) {
  std::unique_ptr<TlsStream> stream(new TlsStream(descriptor));
  stream->ssl_ = SSL_new(context.handle());
  BIO* const bio = stream->ssl_ != nullptr ? new_socket_bio(*stream) : nullptr;
  if (bio == nullptr) {
    ERR_clear_error();
    return nullptr;
  }
  SSL_set_bio(stream->ssl_, bio, bio);
  SSL_set_accept_state(stream->ssl_);
  return stream;
}

TlsStream::~TlsStream() { SSL_free(ssl_); }

TlsOutcome TlsStream::handshake() {
  if (const TlsOutcome flushed = flush(); flushed != TlsOutcome::kDone) return flushed;
  begin_call(kSocketReadsPerCall, false);
  const int result = SSL_do_handshake(ssl_);
  const TlsOutcome outcome = result == 1 ? TlsOutcome::kDone : outcome_of(result);
  return failed_ || unsent_.empty() ? outcome : TlsOutcome::kNeedsRoom;
}

TlsTransfer TlsStream::receive(std::span<char> into, bool hung_up) {
  if (unsent_.size() > kUnsentBytesMax) {
    if (const TlsOutcome flushed = flush(); flushed != TlsOutcome::kDone) return {0, flushed};
  }
  begin_call(kSocketReadsPerCall, hung_up);
  std::size_t filled = 0;
  for (std::uint32_t i = 0; i < kRecordsPerReceive && filled < into.size(); ++i) {
    const int got = SSL_read(ssl_, into.data() + filled, static_cast<int>(into.size() - filled));
    if (got <= 0) return {filled, outcome_of(got)};
    filled += static_cast<std::size_t>(got);
  }
  return {filled, TlsOutcome::kMore};
}

TlsTransfer TlsStream::send(const ByteChain& out) {
  if (const TlsOutcome flushed = flush(); flushed != TlsOutcome::kDone) return {0, flushed};
  if (unreported_bytes_ != 0) return {std::exchange(unreported_bytes_, 0), TlsOutcome::kMore};
  // Input that a write takes from the socket is never announced by epoll.
  begin_call(awaits_handshake_message() ? kSocketReadsPerCall : 0, false);
  std::array<iovec, kChunksPerSend> chunks;
  std::span<iovec> pieces(chunks.data(), out.pieces(chunks));
  std::array<char, kRecordBytesMax> record;
  std::size_t sent = 0;
  for (std::uint32_t i = 0; i < kRecordsPerSend && !pieces.empty(); ++i) {
    const std::size_t size = gather(pieces, record);
    if (size == 0) break;
    if (const int result = SSL_write(ssl_, record.data(), static_cast<int>(size)); result <= 0) {
      const TlsOutcome outcome = outcome_of(result);
      // Once the client has ended its side, OpenSSL reports a failed write as that end.
      return {sent, outcome == TlsOutcome::kEnded ? TlsOutcome::kReset : outcome};
    }
    if (!unsent_.empty()) {
      unreported_bytes_ = size;
      return {sent, TlsOutcome::kNeedsRoom};
    }
    sent += size;
  }
  return {sent, sent == out.bytes() ? TlsOutcome::kDone : TlsOutcome::kMore};
}

bool TlsStream::awaits_handshake_message() const { return SSL_in_init(ssl_) == 1; }

/// Returns how many bytes the socket has taken, or nothing if it has failed.
std::optional<std::size_t> TlsStream::send_to_socket(std::string_view bytes) {
  const ssize_t sent = ::send(descriptor_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
  if (sent < 0) return socket_would_block() ? std::optional<std::size_t>(0) : std::nullopt;
  socket_bytes_sent_ += static_cast<std::uint64_t>(sent);
  return static_cast<std::size_t>(sent);
}

/// Returns kDone, kNeedsRoom or kReset.
TlsOutcome TlsStream::flush() {
  if (unsent_.empty()) return TlsOutcome::kDone;
  const std::optional<std::size_t> sent = send_to_socket(unsent_);
  failed_ |= !sent;
  if (!sent) return TlsOutcome::kReset;
  unsent_.erase(0, *sent);
  if (!unsent_.empty()) return TlsOutcome::kNeedsRoom;
  unsent_.shrink_to_fit();
  return TlsOutcome::kDone;
}

void TlsStream::finish(std::string_view message) {
  if (failed_ || flush() != TlsOutcome::kDone) return;
  begin_call(0, false);
  if (message.empty() || SSL_write(ssl_, message.data(), static_cast<int>(message.size())) > 0) {
    SSL_shutdown(ssl_);
  }
  ERR_clear_error();
  // A client's close_notify may follow its QUIT. Closing the socket with that unread would reset
  // the connection, and discard the replies that the kernel has not sent yet.
  std::array<char, kRecordBytesMax> unread;
  recv(descriptor_, unread.data(), unread.size(), MSG_DONTWAIT);
}

void TlsStream::begin_call(std::uint32_t reads_max, bool hung_up) {
  // SSL_get_error() would blame this connection for an error that other code has left behind.
  if (ERR_peek_error() != 0) ERR_clear_error();
  reads_left_ = reads_max;
  hung_up_ = hung_up;
  socket_empty_ = false;
}

TlsOutcome TlsStream::outcome_of(int result) {
  switch (SSL_get_error(ssl_, result)) {
    case SSL_ERROR_WANT_READ:
      return socket_empty_ ? TlsOutcome::kNeedsInput : TlsOutcome::kMore;
    case SSL_ERROR_ZERO_RETURN:
      return TlsOutcome::kEnded;
    case SSL_ERROR_SSL:
      return take_failure();
    default:
      failed_ = true;
      ERR_clear_error();
      return TlsOutcome::kReset;
  }
}

TlsOutcome TlsStream::take_failure() {
  failed_ = true;
  const int reason = ERR_GET_REASON(ERR_peek_last_error());
  failure_ = take_openssl_error();
  if (const long verdict = SSL_get_verify_result(ssl_); verdict != X509_V_OK) {
    failure_ = X509_verify_cert_error_string(verdict);
    return TlsOutcome::kBadCertificate;
  }
  return reason == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE ? TlsOutcome::kBadCertificate
                                                           : TlsOutcome::kProtocolError;
}

BIO* TlsStream::new_socket_bio(TlsStream& stream) {
  static const BIO_METHOD* const kMethod = [] {
    BIO_METHOD* const method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "annulus");
    CHECK(method != nullptr);
    BIO_meth_set_read(method, read_socket);
    BIO_meth_set_write(method, write_socket);
    BIO_meth_set_ctrl(method, control_socket);
    return method;
  }();
  BIO* const bio = BIO_new(kMethod);
  if (bio == nullptr) return nullptr;
  BIO_set_data(bio, &stream);
  BIO_set_init(bio, 1);
  return bio;
}

int TlsStream::read_socket(BIO* bio, char* into, int room) {
  TlsStream& stream = *static_cast<TlsStream*>(BIO_get_data(bio));
  BIO_clear_retry_flags(bio);
  if (stream.socket_empty_ || stream.reads_left_ == 0) {
    BIO_set_retry_read(bio);
    return -1;
  }
  --stream.reads_left_;
  const ssize_t got = recv(stream.descriptor_, into, static_cast<std::size_t>(room), 0);
  if (got == 0) {
    stream.socket_ended_ = true;
  } else if (got > 0) {
    // A short read has emptied the socket, which saves the call that would find that out.
    stream.socket_empty_ = got < room && !stream.hung_up_;
  } else if (socket_would_block()) {
    stream.socket_empty_ = true;
    BIO_set_retry_read(bio);
  }
  return static_cast<int>(got);
}

int TlsStream::write_socket(BIO* bio, const char* bytes, int size) {
  TlsStream& stream = *static_cast<TlsStream*>(BIO_get_data(bio));
  BIO_clear_retry_flags(bio);
  std::string_view rest(bytes, static_cast<std::size_t>(size));
  if (stream.unsent_.empty()) {
    const std::optional<std::size_t> sent = stream.send_to_socket(rest);
    if (!sent) return -1;
    rest.remove_prefix(*sent);
  }
  stream.unsent_.append(rest);
  return size;
}

long TlsStream::control_socket(BIO* bio, int command, long, void*) {
  if (command == BIO_CTRL_EOF) return static_cast<TlsStream*>(BIO_get_data(bio))->socket_ended_;
  return command == BIO_CTRL_FLUSH;
}

}  // namespace annulus::proxy
