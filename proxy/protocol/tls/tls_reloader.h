// Keeps a proxy's TlsContext in step with its files. A thread reads them twice a second, parses
// them when they have changed, and hands the new context to the proxy's core. Files that cannot be
// used leave the previous context in place, with a warning.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "dataplane/counters.h"
#include "dataplane/periodic_thread.h"
#include "proxy/protocol/tls/tls_context.h"

namespace annulus::proxy {

/// Written by the reloader's thread.
enum class TlsFileCounter : std::uint8_t {
  kCertificateExpiry,  // of the certificate in use, in seconds since 1970
  kReloads,
  kReloadFailing,        // 1 while the files cannot be used
  kCertificateInvalid,   // 1 while TlsValidity has a problem
  kCertificateExpiring,  // 1 while it has a warning
  kCount,
};

class TlsReloader {
 public:
  /// Fails if the files cannot be used. An expired certificate is used, with a warning.
  static Result<std::unique_ptr<TlsReloader>> start(const TlsFiles& files);
  TlsReloader(const TlsReloader&) = delete;
  TlsReloader& operator=(const TlsReloader&) = delete;
  ~TlsReloader();

  /// The newest context, which is valid until the next call. Proxy's core only; never waits.
  const TlsContext& context();
  const dataplane::Counters<TlsFileCounter>& counters() const { return counters_; }

 private:
  TlsReloader(TlsFiles files, TlsContents contents, std::unique_ptr<TlsContext> context);
  void check_files();
  Status reload(const TlsContents& contents);
  void report(const Status& status);
  void check_dates();

  const TlsFiles files_;

  // The proxy's core.
  std::unique_ptr<TlsContext> current_;

  // Owns a context that the core has not taken yet. The exchange in reload() releases it, and the
  // exchange in context() acquires it.
  std::atomic<TlsContext*> newer_{nullptr};

  // The reloader's thread.
  TlsContents loaded_;
  TlsContents seen_;  // at the previous check
  TlsValidity validity_;
  std::string failure_;  // as it was reported last
  std::string dates_reported_;
  dataplane::Counters<TlsFileCounter> counters_;

  std::optional<dataplane::PeriodicThread> thread_;
};

}  // namespace annulus::proxy

template <>
struct annulus::dataplane::CounterNames<annulus::proxy::TlsFileCounter> {
  static constexpr std::array<const char*,
                              static_cast<std::size_t>(annulus::proxy::TlsFileCounter::kCount)>
      names = {"certificate_expiry", "reloads", "reload_failing", "certificate_invalid",
               "certificate_expiring"};
};
