// A blocking TCP connection to a server, with or without TLS. It carries bytes, and knows nothing
// of the Redis protocol.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "dataplane/result.h"

struct ssl_st;

namespace annulus::tools {

/// The files are in PEM format. The server's certificate and name are always verified.
struct TlsClientOptions {
  bool is_enabled = false;
  /// Without either of these, the authorities of the operating system are trusted.
  std::string ca_file;
  std::string ca_directory;
  std::string certificate_file;
  std::string key_file;
  /// The name that the server's certificate must have. It is the host if this is empty.
  std::string server_name;
};

/// How error messages refer to the options that describe a server.
struct OptionNames {
  std::string host = "--host";
  std::string address = "--host and --port";
  std::string without_tls = "omit --tls";
  /// What precedes "cacert", "cert", "key" and "sni".
  std::string tls_prefix = "--";
};

struct ServerOptions {
  std::string host = "127.0.0.1";
  std::uint16_t port = 6379;
  TlsClientOptions tls;
  /// A proxy answers every command by its own deadline, which is far shorter.
  std::chrono::seconds silence_max{60};
  OptionNames names;

  /// "host:port"
  std::string address() const { return host + ":" + std::to_string(port); }
};

/// Every error begins with the server's address, unless it concerns a local file.
class ServerConnection {
 public:
  /// Makes the process ignore SIGPIPE, which OpenSSL's writes could raise.
  static Result<std::unique_ptr<ServerConnection>> open(const ServerOptions& options);
  ServerConnection(const ServerConnection&) = delete;
  ServerConnection& operator=(const ServerConnection&) = delete;
  /// Discards what has not been sent yet, so that it cannot arrive after a later connection's data.
  ~ServerConnection();

  Status send(std::string_view bytes);
  /// Waits for at least one byte, and appends what has arrived.
  Status receive(std::string& to);
  /// Returns whether something, which may be the end of the connection, arrives within the time.
  bool wait_for_input(std::chrono::milliseconds timeout) const;
  /// Returns the server's IP address, or an empty text if the connection is lost.
  std::string numeric_host() const;

 private:
  explicit ServerConnection(const ServerOptions& options)
      : address_(options.address()), silence_max_(options.silence_max) {}

  Status connect(const ServerOptions& options);
  Status start_tls(const ServerOptions& options);
  Error lost() const;

  std::string address_;
  std::chrono::seconds silence_max_;
  int descriptor_ = -1;
  ssl_st* tls_ = nullptr;
};

}  // namespace annulus::tools
