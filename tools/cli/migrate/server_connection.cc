#include "tools/cli/migrate/server_connection.h"

#include <netdb.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>
#include <cstring>

#include "node/server/process/sockets.h"
#include "proxy/protocol/tls/tls_context.h"

namespace annulus::tools {
namespace {

constexpr int kConnectSeconds = 10;
constexpr std::size_t kTransferBytesMax = 64U << 10U;

using ClientContext = std::unique_ptr<SSL_CTX, decltype(&SSL_CTX_free)>;

Error unusable_file(const std::string& path, const std::string& purpose) {
  const std::string reason = access(path.c_str(), R_OK) != 0 ? std::string(std::strerror(errno))
                                                             : proxy::take_openssl_error();
  return Error{path + ": cannot be used as " + purpose + " (" + reason + ")"};
}

Result<ClientContext> make_client_context(const TlsClientOptions& options,
                                          const std::string& prefix) {
  ClientContext context(SSL_CTX_new(TLS_client_method()), SSL_CTX_free);
  SSL_CTX* const handle = context.get();
  if (handle == nullptr) return Error{"cannot set up TLS (" + proxy::take_openssl_error() + ")"};
  SSL_CTX_set_min_proto_version(handle, TLS1_2_VERSION);
  SSL_CTX_set_verify(handle, SSL_VERIFY_PEER, nullptr);
  // The callers know where their messages end, so they notice a cut without an alert.
  SSL_CTX_set_options(handle, SSL_OP_IGNORE_UNEXPECTED_EOF);
  const auto& [is_enabled, ca_file, ca_directory, certificate, key, name] = options;
  if (ca_file.empty() && ca_directory.empty()) SSL_CTX_set_default_verify_paths(handle);
  if (!ca_file.empty() && SSL_CTX_load_verify_file(handle, ca_file.c_str()) != 1) {
    return unusable_file(ca_file, "the PEM certificates for " + prefix + "cacert");
  }
  if (!ca_directory.empty() && SSL_CTX_load_verify_dir(handle, ca_directory.c_str()) != 1) {
    return unusable_file(ca_directory, "the directory for " + prefix + "cacertdir");
  }
  if (certificate.empty()) return context;
  if (SSL_CTX_use_certificate_chain_file(handle, certificate.c_str()) != 1) {
    return unusable_file(certificate, "the PEM certificate for " + prefix + "cert");
  }
  if (SSL_CTX_use_PrivateKey_file(handle, key.c_str(), SSL_FILETYPE_PEM) != 1 ||
      SSL_CTX_check_private_key(handle) != 1) {
    return unusable_file(key, "the PEM key of " + certificate);
  }
  return context;
}

std::string handshake_problem(const SSL* tls, const std::string& name, const OptionNames& names) {
  const std::string& prefix = names.tls_prefix;
  const long verdict = SSL_get_verify_result(tls);
  if (verdict == X509_V_OK) {
    return "the TLS handshake failed (" +
           (ERR_peek_error() != 0 ? proxy::take_openssl_error() : "the server did not answer") +
           "); " + names.without_tls + " if the port has no TLS, or check " + prefix + "cert and " +
           prefix + "key";
  }
  if (verdict == X509_V_ERR_HOSTNAME_MISMATCH || verdict == X509_V_ERR_IP_ADDRESS_MISMATCH) {
    return "its certificate is not for '" + name + "'; give a name that it has with " + names.host +
           " or " + prefix + "sni";
  }
  const bool is_outdated =
      verdict == X509_V_ERR_CERT_HAS_EXPIRED || verdict == X509_V_ERR_CERT_NOT_YET_VALID;
  return std::string("its certificate is not trusted (") + X509_verify_cert_error_string(verdict) +
         (is_outdated ? "); renew it, or correct this machine's clock"
                      : "); name the certificate of the authority that signed it with " + prefix +
                            "cacert");
}

}  // namespace

Result<std::unique_ptr<ServerConnection>> ServerConnection::open(const ServerOptions& options) {
  (void)std::signal(SIGPIPE, SIG_IGN);
  std::unique_ptr<ServerConnection> connection(new ServerConnection(options));
  Status opened = connection->connect(options);
  if (opened && options.tls.is_enabled) opened = connection->start_tls(options);
  if (!opened) return opened.error();
  set_timeouts(connection->descriptor_, options.silence_max);
  return connection;
}

ServerConnection::~ServerConnection() {
  SSL_free(tls_);
  if (descriptor_ < 0) return;
  const linger reset{.l_onoff = 1, .l_linger = 0};
  setsockopt(descriptor_, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
  close(descriptor_);
}

Status ServerConnection::connect(const ServerOptions& options) {
  addrinfo wanted{};
  wanted.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  const std::string port = std::to_string(options.port);
  if (const int error = getaddrinfo(options.host.c_str(), port.c_str(), &wanted, &found)) {
    return Error{address_ + ": the host has no address (" + gai_strerror(error) + "); check " +
                 options.names.host};
  }
  int error = 0;
  for (const addrinfo* each = found; each != nullptr && descriptor_ < 0; each = each->ai_next) {
    descriptor_ = socket(each->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (descriptor_ >= 0) set_timeouts(descriptor_, std::chrono::seconds(kConnectSeconds));
    if (descriptor_ >= 0 && ::connect(descriptor_, each->ai_addr, each->ai_addrlen) == 0) break;
    error = errno == EINPROGRESS ? ETIMEDOUT : errno;
    if (descriptor_ >= 0) close(descriptor_);
    descriptor_ = -1;
  }
  freeaddrinfo(found);
  if (descriptor_ < 0) {
    return Error{address_ + ": cannot connect (" + std::strerror(error) + "); check " +
                 options.names.address};
  }
  const int on = 1;
  setsockopt(descriptor_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  return {};
}

Status ServerConnection::start_tls(const ServerOptions& options) {
  ERR_clear_error();
  const Result<ClientContext> context = make_client_context(options.tls, options.names.tls_prefix);
  if (!context) return context.error();
  std::string name = options.tls.server_name.empty() ? options.host : options.tls.server_name;
  tls_ = SSL_new(context->get());
  // An IP address is verified as such, and must not be sent as a server name.
  const bool is_ready =
      tls_ != nullptr && SSL_set_fd(tls_, descriptor_) == 1 &&
      (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(tls_), name.c_str()) == 1 ||
       (SSL_set1_host(tls_, name.c_str()) == 1 &&
        SSL_ctrl(tls_, SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name, name.data()) == 1));
  if (!is_ready) {
    return Error{address_ + ": cannot set up TLS (" + proxy::take_openssl_error() + ")"};
  }
  ERR_clear_error();
  if (SSL_connect(tls_) == 1) return {};
  return Error{address_ + ": " + handshake_problem(tls_, name, options.names)};
}

// With a timeout, a call fails with EINTR when the process is resumed after Ctrl-Z.
Status ServerConnection::send(std::string_view bytes) {
  while (!bytes.empty()) {
    const std::size_t count = std::min(bytes.size(), kTransferBytesMax);
    errno = 0;
    const ssize_t sent = tls_ != nullptr ? SSL_write(tls_, bytes.data(), static_cast<int>(count))
                                         : ::send(descriptor_, bytes.data(), count, 0);
    if (sent <= 0 && errno != EINTR) return lost();
    if (sent > 0) bytes.remove_prefix(static_cast<std::size_t>(sent));
  }
  return {};
}

Status ServerConnection::receive(std::string& to) {
  std::array<char, kTransferBytesMax> part;
  ssize_t count = 0;
  do {
    errno = 0;
    count = tls_ != nullptr ? SSL_read(tls_, part.data(), static_cast<int>(part.size()))
                            : recv(descriptor_, part.data(), part.size(), 0);
  } while (count <= 0 && errno == EINTR);
  if (count <= 0) return lost();
  to.append(part.data(), static_cast<std::size_t>(count));
  return {};
}

bool ServerConnection::wait_for_input(std::chrono::milliseconds timeout) const {
  if (tls_ != nullptr && SSL_pending(tls_) > 0) return true;
  pollfd waiting{descriptor_, POLLIN, 0};
  return poll(&waiting, 1, static_cast<int>(timeout.count())) > 0;
}

std::string ServerConnection::numeric_host() const {
  sockaddr_storage storage{};
  auto* const peer = reinterpret_cast<sockaddr*>(&storage);
  socklen_t size = sizeof(storage);
  std::array<char, NI_MAXHOST> host{};
  const bool is_known =
      ::getpeername(descriptor_, peer, &size) == 0 &&
      ::getnameinfo(peer, size, host.data(), host.size(), nullptr, 0, NI_NUMERICHOST) == 0;
  return is_known ? host.data() : "";
}

Error ServerConnection::lost() const {
  if (errno == EAGAIN) {
    return Error{address_ + ": the server did not answer for " +
                 std::to_string(silence_max_.count()) + " s"};
  }
  const bool has_reason = tls_ != nullptr && ERR_peek_error() != 0;
  return Error{address_ + ": the server closed the connection" +
               (has_reason ? " (" + proxy::take_openssl_error() + ")" : "")};
}

}  // namespace annulus::tools
