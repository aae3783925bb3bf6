#include "proxy/protocol/tls/tls_context.h"

#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <ctime>
#include <vector>

#include "dataplane/quoting.h"
#include "dataplane/udp/udp_socket.h"

namespace annulus::proxy {
namespace {

/// Several times the size of a bundle of all public authorities.
constexpr off_t kPemBytesMax = 1 << 20;

using OwnedBio = std::unique_ptr<BIO, decltype(&BIO_free)>;
using OwnedKey = std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)>;
using OwnedCertificate = std::unique_ptr<X509, decltype(&X509_free)>;

enum class PemAccess : std::uint8_t { kPublic, kPrivate };

/// `what` names the file's content in errors.
Result<std::string> read_pem(const std::string& path, const std::string& what, PemAccess access) {
  const auto unreadable = [&] {
    return Error{
        path + ": " + what + " cannot be read (" + std::strerror(errno) +
        "); the file must exist, and the user that runs the proxy must be able to read it"};
  };
  // O_NONBLOCK keeps this from waiting for the writer of a pipe.
  const dataplane::Descriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  struct stat about {};
  if (file.get() < 0 || fstat(file.get(), &about) != 0) return unreadable();
  if (!S_ISREG(about.st_mode) || about.st_size > kPemBytesMax) {
    return Error{path + ": is not a regular file of at most 1 MiB; name a PEM file with " + what};
  }
  if (access == PemAccess::kPrivate && (about.st_mode & S_IRWXO) != 0) {
    return Error{
        path + ": holds " + what +
        ", but every user of this machine can access it; run: chmod o= " + shell_path(path)};
  }
  std::string text(static_cast<std::size_t>(about.st_size), '\0');
  const ssize_t got = read(file.get(), text.data(), text.size());
  if (got < 0) return unreadable();
  text.resize(static_cast<std::size_t>(got));
  return text;
}

OwnedBio pem_reader(const std::string& pem) {
  return {BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())), BIO_free};
}

/// Without this callback OpenSSL would prompt on the terminal. `asked` is a bool, or null.
int refuse_passphrase(char*, int, int, void* asked) {
  if (asked != nullptr) *static_cast<bool*>(asked) = true;
  return -1;
}

/// Returns at least one certificate. Other blocks of the file, such as a key, are skipped.
Result<std::vector<OwnedCertificate>> parse_certificates(const std::string& path,
                                                         const std::string& pem) {
  const OwnedBio reader = pem_reader(pem);
  std::vector<OwnedCertificate> found;
  while (X509* const next = PEM_read_bio_X509(reader.get(), nullptr, refuse_passphrase, nullptr)) {
    found.emplace_back(next, X509_free);
  }
  const bool at_end = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
  const std::string reason = take_openssl_error();
  if (!at_end) {
    return Error{path + ": certificate " + std::to_string(found.size() + 1) +
                 " is damaged or incomplete (" + reason + "); copy the file again"};
  }
  if (found.empty()) {
    return Error{path + ": has no certificate in PEM format, which begins with the line " +
                 "-----BEGIN CERTIFICATE-----; name another file, or convert it with openssl x509"};
  }
  return found;
}

std::int64_t seconds_since_1970(const ASN1_TIME* time) {
  std::tm parts{};
  return ASN1_TIME_to_tm(time, &parts) == 1 ? timegm(&parts) : 0;
}

TlsValidity::Period period_of(const X509* certificate, const std::string& subject) {
  return {subject, seconds_since_1970(X509_get0_notBefore(certificate)),
          seconds_since_1970(X509_get0_notAfter(certificate))};
}

}  // namespace

Result<TlsContents> read_tls_files(const TlsFiles& files) {
  if (files.certificate.empty() || files.key.empty()) {
    return Error{"TLS needs a certificate file and a key file; name both"};
  }
  const auto certificate = read_pem(files.certificate, "the TLS certificate", PemAccess::kPublic);
  if (!certificate) return certificate.error();
  const auto key = read_pem(files.key, "the TLS key", PemAccess::kPrivate);
  if (!key) return key.error();
  if (files.client_ca.empty()) return TlsContents{*certificate, *key, ""};
  const auto ca = read_pem(files.client_ca, "the clients' CA certificates", PemAccess::kPublic);
  if (!ca) return ca.error();
  return TlsContents{*certificate, *key, *ca};
}

std::string certificate_time_text(std::int64_t time) {
  const std::time_t seconds = time;
  std::tm parts{};
  gmtime_r(&seconds, &parts);
  std::array<char, 40> text{};
  return {text.data(), std::strftime(text.data(), text.size(), "%F %T UTC", &parts)};
}

std::string TlsValidity::problem(std::int64_t time) const {
  for (const Period& period : periods) {
    if (time > period.end) {
      return period.subject + " expired at " + certificate_time_text(period.end) +
             ", so clients cannot connect; replace it with a new one";
    }
    if (time < period.begin) {
      return period.subject + " is not valid before " + certificate_time_text(period.begin) +
             ", so clients cannot connect until then; check this machine's clock";
    }
  }
  return "";
}

std::string TlsValidity::warning(std::int64_t time) const {
  const Period& first = *std::ranges::min_element(periods, {}, &Period::end);
  if (time > first.end || first.end - time > kWarningSeconds) return "";
  return first.subject + " expires at " + certificate_time_text(first.end) +
         "; replace it before then";
}

std::string take_openssl_error() {
  const char* const reason = ERR_reason_error_string(ERR_peek_last_error());
  ERR_clear_error();
  return reason != nullptr ? reason : "unknown reason";
}

TlsContext::~TlsContext() { SSL_CTX_free(handle_); }

Result<std::unique_ptr<TlsContext>> TlsContext::load(const TlsFiles& files) {
  const Result<TlsContents> contents = read_tls_files(files);
  if (!contents) return contents.error();
  return parse(files, *contents);
}

Result<std::unique_ptr<TlsContext>> TlsContext::parse(const TlsFiles& files,
                                                      const TlsContents& contents) {
  ERR_clear_error();
  std::unique_ptr<TlsContext> context(new TlsContext);
  Status status = context->set_protocol();
  if (status) status = context->use_certificate(files.certificate, contents.certificate);
  if (status) status = context->use_key(files, contents.key);
  if (status && !files.client_ca.empty()) {
    status = context->require_client_certificates(files.client_ca, contents.client_ca);
  }
  ERR_clear_error();
  if (!status) return status.error();
  return context;
}

Status TlsContext::set_protocol() {
  handle_ = SSL_CTX_new(TLS_server_method());
  // OpenSSL's default groups would let a client choose a finite-field key exchange, which stalls
  // the core many times longer. The first group exists only from OpenSSL 3.5 on.
  const bool set =
      handle_ != nullptr && SSL_CTX_set_cipher_list(handle_, "ECDHE+AESGCM:ECDHE+CHACHA20") == 1 &&
      (SSL_CTX_set1_groups_list(handle_, "X25519MLKEM768:X25519:P-256:P-384:P-521") == 1 ||
       SSL_CTX_set1_groups_list(handle_, "X25519:P-256:P-384:P-521") == 1);
  if (!set) {
    return Error{"OpenSSL cannot be set up for TLS (" + take_openssl_error() +
                 "); check its configuration file, openssl.cnf"};
  }
  // The machine's openssl.cnf may ask for a later version.
  if (SSL_CTX_get_min_proto_version(handle_) < TLS1_2_VERSION) {
    SSL_CTX_set_min_proto_version(handle_, TLS1_2_VERSION);
  }
  // A stream that ends without close_notify is a half-closed connection, as it is without TLS.
  // Truncation does no harm, because an incomplete command is never executed.
  SSL_CTX_set_options(handle_, SSL_OP_IGNORE_UNEXPECTED_EOF | SSL_OP_NO_RENEGOTIATION);
  // Without resumption, every connection's certificate is checked against the present files.
  SSL_CTX_set_options(handle_, SSL_OP_NO_TICKET);
  SSL_CTX_set_num_tickets(handle_, 0);
  SSL_CTX_set_session_cache_mode(handle_, SSL_SESS_CACHE_OFF);
  // Idle connections hold no record buffers, and a handshake builds no chain of its own.
  SSL_CTX_set_mode(handle_, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN |
                                SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  // Otherwise each record would take two system calls, one for its header and one for its body.
  SSL_CTX_set_read_ahead(handle_, 1);
  return {};
}

Status TlsContext::use_certificate(const std::string& path, const std::string& pem) {
  const auto chain = parse_certificates(path, pem);
  if (!chain) return chain.error();
  X509* const own = chain->front().get();
  bool usable = SSL_CTX_use_certificate(handle_, own) == 1;
  for (std::size_t i = 1; usable && i < chain->size(); ++i) {
    usable = SSL_CTX_add1_chain_cert(handle_, (*chain)[i].get()) == 1;
  }
  if (!usable) {
    return Error{path + ": OpenSSL refuses the certificate (" + take_openssl_error() +
                 "); use one that is signed with SHA-256 or better, for an ECDSA key or an RSA " +
                 "key of at least 2,048 bits"};
  }
  validity_.periods.push_back(period_of(own, path + ": the TLS certificate"));
  for (std::size_t i = 1; i < chain->size(); ++i) {
    validity_.periods.push_back(period_of(
        (*chain)[i].get(), path + ": certificate " + std::to_string(i + 1) + " of the TLS chain"));
  }
  return {};
}

Status TlsContext::use_key(const TlsFiles& files, const std::string& pem) {
  bool encrypted = false;
  const OwnedKey key(
      PEM_read_bio_PrivateKey(pem_reader(pem).get(), nullptr, refuse_passphrase, &encrypted),
      EVP_PKEY_free);
  if (key == nullptr && encrypted) {
    return Error{files.key + ": the TLS key is protected by a passphrase; write a copy without " +
                 "one: openssl pkey -in '" + files.key + "' -out NEW_FILE"};
  }
  if (key == nullptr) {
    return Error{files.key + ": has no complete private key in PEM format; name the file that " +
                 "has a line such as -----BEGIN PRIVATE KEY-----"};
  }
  // SSL_CTX_use_PrivateKey() alone would accept a key of another type than the certificate's.
  if (X509_check_private_key(SSL_CTX_get0_certificate(handle_), key.get()) != 1 ||
      SSL_CTX_use_PrivateKey(handle_, key.get()) != 1) {
    return Error{files.key + ": the TLS key does not match the first certificate in " +
                 files.certificate + "; use the key that the certificate was issued for, and " +
                 "put intermediate certificates after the proxy's own"};
  }
  return {};
}

Status TlsContext::require_client_certificates(const std::string& path, const std::string& pem) {
  const auto authorities = parse_certificates(path, pem);
  if (!authorities) return authorities.error();
  X509_STORE* const store = SSL_CTX_get_cert_store(handle_);
  // A bundle may keep authorities that have expired, so it is valid while any of them is.
  TlsValidity::Period& bundle = validity_.periods.emplace_back(
      period_of(authorities->front().get(), path + ": the clients' CA certificate"));
  for (const OwnedCertificate& authority : *authorities) {
    const TlsValidity::Period period = period_of(authority.get(), "");
    bundle.begin = std::min(bundle.begin, period.begin);
    bundle.end = std::max(bundle.end, period.end);
    if (X509_STORE_add_cert(store, authority.get()) != 1 ||
        SSL_CTX_add_client_CA(handle_, authority.get()) != 1) {
      return Error{path + ": OpenSSL refuses a certificate (" + take_openssl_error() +
                   "); remove it from the file"};
    }
  }
  // An intermediate authority can be trusted without trusting everything else that its root signs.
  X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
  SSL_CTX_set_verify(handle_, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
  return {};
}

}  // namespace annulus::proxy
