#include "proxy/protocol/tls/tls_reloader.h"

#include <chrono>
#include <cstdio>
#include <ctime>
#include <utility>

namespace annulus::proxy {
namespace {

constexpr std::chrono::milliseconds kTlsFileCheckInterval{500};

}  // namespace

Result<std::unique_ptr<TlsReloader>> TlsReloader::start(const TlsFiles& files) {
  Result<TlsContents> contents = read_tls_files(files);
  if (!contents) return contents.error();
  auto context = TlsContext::parse(files, *contents);
  if (!context) return context.error();
  std::unique_ptr<TlsReloader> reloader(
      new TlsReloader(files, std::move(contents).value(), std::move(context).value()));
  const Status started = reloader->thread_.emplace().start(
      "tls-watch", "to watch the TLS files", kTlsFileCheckInterval, [self = reloader.get()] {
        self->check_files();
        self->check_dates();
      });
  if (!started) return started.error();
  return reloader;
}

TlsReloader::TlsReloader(TlsFiles files, TlsContents contents, std::unique_ptr<TlsContext> context)
    : files_(std::move(files)),
      current_(std::move(context)),
      loaded_(std::move(contents)),
      seen_(loaded_),
      validity_(current_->validity()) {
  counters_[TlsFileCounter::kCertificateExpiry].set(
      static_cast<std::uint64_t>(validity_.own_end()));
  check_dates();
}

TlsReloader::~TlsReloader() {
  thread_.reset();
  delete newer_.load(std::memory_order_relaxed);
}

const TlsContext& TlsReloader::context() {
  if (TlsContext* const newer = newer_.exchange(nullptr, std::memory_order_acquire)) {
    current_.reset(newer);
  }
  return *current_;
}

/// Compares contents instead of modification times, which a copy or a changed link may preserve.
void TlsReloader::check_files() {
  const Result<TlsContents> contents = read_tls_files(files_);
  if (!contents) return report(contents.error());
  // Files that are still being written may be valid, but lack an intermediate certificate.
  if (*contents != std::exchange(seen_, *contents)) return;
  report(*contents == loaded_ ? Status() : reload(*contents));
}

Status TlsReloader::reload(const TlsContents& contents) {
  auto context = TlsContext::parse(files_, contents);
  if (!context) return context.error();
  const TlsValidity validity = context.value()->validity();
  const std::int64_t now = std::time(nullptr);
  if (validity_.problem(now).empty() && !validity.problem(now).empty()) {
    return Error{validity.problem(now)};
  }
  delete newer_.exchange(context.value().release(), std::memory_order_release);
  loaded_ = contents;
  validity_ = validity;
  failure_.clear();
  dates_reported_.clear();
  counters_[TlsFileCounter::kCertificateExpiry].set(static_cast<std::uint64_t>(validity.own_end()));
  counters_[TlsFileCounter::kReloads].add();
  std::fprintf(stderr, "the TLS files were reloaded; the certificate in %s expires at %s\n",
               files_.certificate.c_str(), certificate_time_text(validity.own_end()).c_str());
  return {};
}

/// Logs each change between success and failure, and between reasons.
void TlsReloader::report(const Status& status) {
  counters_[TlsFileCounter::kReloadFailing].set(status ? 0 : 1);
  const std::string failure = status.error().message;
  if (failure == std::exchange(failure_, failure)) return;
  if (status) {
    std::fprintf(stderr, "the TLS files match the certificate in use again\n");
    return;
  }
  std::fprintf(stderr,
               "warning: the TLS files were not reloaded, and the previous certificate stays in "
               "use: %s\n",
               failure.c_str());
}

void TlsReloader::check_dates() {
  const std::int64_t now = std::time(nullptr);
  const std::string problem = validity_.problem(now);
  const std::string text = problem.empty() ? validity_.warning(now) : problem;
  counters_[TlsFileCounter::kCertificateInvalid].set(problem.empty() ? 0 : 1);
  counters_[TlsFileCounter::kCertificateExpiring].set(problem.empty() && !text.empty() ? 1 : 0);
  if (std::exchange(dates_reported_, text) == text || text.empty()) return;
  std::fprintf(stderr, "warning: %s\n", text.c_str());
}

}  // namespace annulus::proxy
