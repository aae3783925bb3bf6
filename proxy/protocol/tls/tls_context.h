// What a proxy needs for TLS handshakes: its certificate and key, the authorities that sign its
// clients' certificates, and the protocol settings. Making one reads and parses files, so it is
// never done on a core of the data path.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/result.h"

struct ssl_ctx_st;

namespace annulus::proxy {

/// Paths of PEM files.
struct TlsFiles {
  std::string certificate;  // the proxy's own, followed by intermediate ones
  std::string key;
  std::string client_ca;  // empty: clients need no certificate
  bool operator==(const TlsFiles&) const = default;
};

/// The contents of TlsFiles.
struct TlsContents {
  std::string certificate;
  std::string key;
  std::string client_ca;
  bool operator==(const TlsContents&) const = default;
};

/// Fails if a file cannot be read, or if every user of the machine can access the key.
Result<TlsContents> read_tls_files(const TlsFiles& files);

/// When the certificates of a proxy let clients connect. Times are in seconds since 1970.
struct TlsValidity {
  static constexpr std::int64_t kWarningSeconds = std::int64_t{7} * 86'400;

  struct Period {
    std::string subject;  // It begins a message, as in "proxy.crt: the TLS certificate".
    std::int64_t begin = 0;
    std::int64_t end = 0;
  };

  /// When the proxy's own certificate expires.
  std::int64_t own_end() const { return periods.front().end; }
  /// Explains why clients cannot connect at `time`; empty if they can.
  std::string problem(std::int64_t time) const;
  /// Says what expires within kWarningSeconds after `time`; empty if nothing does.
  std::string warning(std::int64_t time) const;

  /// Those of the proxy's own certificate, of each intermediate one, and of the clients' CAs.
  std::vector<Period> periods;
};

/// A time in seconds since 1970, as "2030-01-31 12:00:00 UTC".
std::string certificate_time_text(std::int64_t time);

/// OpenSSL's reason for this thread's latest failure. Empties the thread's error queue.
std::string take_openssl_error();

/// Immutable. Connections that were made with a context may outlive it.
class TlsContext {
 public:
  /// `files` appears in errors only. The certificate's dates are not checked; see validity().
  static Result<std::unique_ptr<TlsContext>> parse(const TlsFiles& files,
                                                   const TlsContents& contents);
  /// Reads the files and parses them.
  static Result<std::unique_ptr<TlsContext>> load(const TlsFiles& files);
  TlsContext(const TlsContext&) = delete;
  TlsContext& operator=(const TlsContext&) = delete;
  ~TlsContext();

  const TlsValidity& validity() const { return validity_; }
  ssl_ctx_st* handle() const { return handle_; }

 private:
  TlsContext() = default;
  Status set_protocol();
  Status use_certificate(const std::string& path, const std::string& pem);
  Status use_key(const TlsFiles& files, const std::string& pem);
  Status require_client_certificates(const std::string& path, const std::string& pem);

  ssl_ctx_st* handle_ = nullptr;
  TlsValidity validity_;
};

}  // namespace annulus::proxy
