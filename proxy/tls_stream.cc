#include "proxy/tls_stream.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>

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
  begin_call(kSocketReadsPerCall, false);
  const int result = SSL_do_handshake(ssl_);
  return result == 1 ? TlsOutcome::kDone : outcome_of(result);
}

TlsTransfer TlsStream::receive(std::span<char> into, bool hung_up) {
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
  // Input that a write took from the socket would never be announced by epoll.
  begin_call(0, false);
  std::array<iovec, kChunksPerSend> chunks;
  std::span<iovec> unsent(chunks.data(), out.pieces(chunks));
  std::array<char, kRecordBytesMax> record;
  std::size_t sent = 0;
  for (std::uint32_t i = 0; i < kRecordsPerSend && !unsent.empty(); ++i) {
    // OpenSSL fails a repeated write that is shorter than the one that it has begun.
    const std::size_t wanted = retry_bytes_ != 0 ? retry_bytes_ : record.size();
    const std::size_t size = gather(unsent, {record.data(), wanted});
    CHECK(size >= retry_bytes_);
    if (size == 0) break;
    const int result = SSL_write(ssl_, record.data(), static_cast<int>(size));
    retry_bytes_ = result > 0 ? 0 : size;
    if (result > 0) {
      sent += size;
      continue;
    }
    const TlsOutcome outcome = outcome_of(result);
    // Once the client has ended its side, OpenSSL reports a failed write as that end.
    if (outcome == TlsOutcome::kEnded) return {sent, TlsOutcome::kReset};
    return {sent, outcome == TlsOutcome::kMore ? TlsOutcome::kNeedsInput : outcome};
  }
  return {sent, sent == out.bytes() ? TlsOutcome::kDone : TlsOutcome::kMore};
}

void TlsStream::finish(std::string_view message) {
  if (failed_ || retry_bytes_ != 0) return;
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
    case SSL_ERROR_WANT_WRITE:
      return TlsOutcome::kNeedsRoom;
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
  const ssize_t sent =
      ::send(stream.descriptor_, bytes, static_cast<std::size_t>(size), MSG_NOSIGNAL);
  if (sent > 0) stream.socket_bytes_sent_ += static_cast<std::uint64_t>(sent);
  if (sent < 0 && socket_would_block()) BIO_set_retry_write(bio);
  return static_cast<int>(sent);
}

long TlsStream::control_socket(BIO* bio, int command, long, void*) {
  if (command == BIO_CTRL_EOF) return static_cast<TlsStream*>(BIO_get_data(bio))->socket_ended_;
  return command == BIO_CTRL_FLUSH;
}

}  // namespace annulus::proxy
