// The server's side of one TLS connection, over a non-blocking socket that it does not own. Every
// call does a bounded amount of work, never raises SIGPIPE, and leaves the thread's OpenSSL error
// queue empty. One thread uses it at a time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "proxy/protocol/resp/byte_chain.h"
#include "proxy/protocol/tls/tls_context.h"

struct bio_st;
struct ssl_st;

namespace annulus::proxy {

enum class TlsOutcome : std::uint8_t {
  kDone,            // the handshake is complete, or everything was sent
  kMore,            // call again without waiting for the socket, which may report nothing
  kNeedsInput,      // call again when the socket is readable
  kNeedsRoom,       // call again when the socket is writable
  kEnded,           // the client has ended its side, and may still read
  kReset,           // the socket has failed
  kBadCertificate,  // handshake: the client's certificate is missing or not trusted
  kProtocolError,
};

struct TlsTransfer {
  std::size_t bytes = 0;  // of plaintext, whatever the outcome
  TlsOutcome outcome = TlsOutcome::kMore;
};

class TlsStream {
 public:
  /// Returns null if there is no memory.
  static std::unique_ptr<TlsStream> create(const TlsContext& context, int descriptor);
  TlsStream(const TlsStream&) = delete;
  TlsStream& operator=(const TlsStream&) = delete;
  ~TlsStream();

  /// Continues the handshake. After kDone, input may already be waiting inside the stream.
  TlsOutcome handshake();

  /// Decrypts input into `into`, which is not empty. Only after kNeedsInput is it certain that no
  /// input waits inside the stream, where epoll cannot see it. `hung_up` says that epoll has
  /// reported the end of the client's side, which it does only once.
  TlsTransfer receive(std::span<char> into, bool hung_up);

  /// Sends the first bytes of `out`. The caller consumes exactly the bytes that this returns, and
  /// passes the rest again, because some of them may already be encrypted.
  TlsTransfer send(const ByteChain& out);

  /// Whether a handshake message, such as a key update, has arrived only in part. send() then
  /// reads the socket, and input may wait inside the stream afterwards.
  bool awaits_handshake_message() const;

  /// Sends a last message, if the socket takes it at once, and then close_notify.
  void finish(std::string_view message = {});

  /// Encrypted bytes that the socket has taken.
  std::uint64_t socket_bytes_sent() const { return socket_bytes_sent_; }
  /// OpenSSL's reason for kBadCertificate or kProtocolError.
  const std::string& failure() const { return failure_; }

 private:
  explicit TlsStream(int descriptor) : descriptor_(descriptor) {}
  void begin_call(std::uint32_t reads_max, bool hung_up);
  TlsOutcome outcome_of(int result);
  TlsOutcome take_failure();
  std::optional<std::size_t> send_to_socket(std::string_view bytes);
  TlsOutcome flush();

  // OpenSSL's own socket BIO would raise SIGPIPE, and read for as long as a client sends. It would
  // also leave a write unfinished, and OpenSSL fails if SSL_read() then has to send a message of
  // its own, such as a key update or an alert. So this BIO takes every write, and keeps the rest.
  static bio_st* new_socket_bio(TlsStream& stream);
  static int read_socket(bio_st* bio, char* into, int room);
  static int write_socket(bio_st* bio, const char* bytes, int size);
  static long control_socket(bio_st* bio, int command, long, void*);

  const int descriptor_;
  ssl_st* ssl_ = nullptr;
  bool failed_ = false;
  bool socket_ended_ = false;
  std::string unsent_;                // encrypted bytes that the socket has not taken
  std::size_t unreported_bytes_ = 0;  // of plaintext, which send() returns once `unsent_` is empty
  std::uint64_t socket_bytes_sent_ = 0;
  std::string failure_;

  // These describe the present call.
  std::uint32_t reads_left_ = 0;
  bool hung_up_ = false;
  bool socket_empty_ = false;
};

}  // namespace annulus::proxy
