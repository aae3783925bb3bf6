// The commands that a client has sent without waiting for a reply, as far as the proxy can tell.
// redis-py and go-redis send a whole pipeline again if they get LOADING, so this chooses that code
// only while the pipeline has written nothing. After a refusal, none of its later commands may go
// to the cluster. Each Connection has one. See docs/internals/admission.md.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "dataplane/clock.h"
#include "proxy/protocol/commands/refusal_codes.h"
#include "proxy/state/counters.h"

namespace annulus::proxy {

class Pipeline {
 public:
  void on_input(std::size_t bytes, Nanos now) {
    if (is_refused_ && bytes_ == 0 && bytes != 0) [[unlikely]] {
      is_refused_ = now < refused_until_ && (was_long_ || bytes >= kPieceBytesMin);
    }
    bytes_ += bytes;
  }
  /// A command, or a whole transaction, has gone to the cluster.
  void on_sent(bool is_write) {
    ++commands_;
    has_written_ |= is_write;
  }
  /// A command that had gone to the cluster has come back unexecuted.
  void on_unexecuted() { has_written_ = has_written_ && commands_ > 1; }
  /// All input has been answered, and the replies have been sent. That usually ends the pipeline,
  /// but a library writes a long one in pieces, and the next piece may be on its way.
  void on_idle(Nanos now) {
    if (bytes_ == 0) return;
    was_long_ = std::exchange(bytes_, 0) >= kPieceBytesMin;
    if (!was_long_ || commands_ <= 1) {
      commands_ = 0;
      has_written_ = false;
    }
    if (std::exchange(will_be_repeated_, false)) [[unlikely]] {
      refused_until_ = now + kPiecesApartMax;
    }
  }

  bool has_written() const { return has_written_; }
  /// Returns whether a command was refused, so that the present one must be refused too.
  bool is_refused() const { return is_refused_; }
  /// The commands that follow a refused one are counted like it.
  ProxyCounter refusal_counter() const { return refusal_counter_; }

  /// Refuses the present command and the later ones, and returns `reason` with its error code.
  /// With Retry::kByLibrary, that is LOADING if repeating the pipeline can do no harm.
  std::string refuse(std::string_view reason, Retry retry,
                     ProxyCounter counter = ProxyCounter::kRefusedUnready) {
    const bool is_repeatable = retry == Retry::kByLibrary && !has_written_;
    is_refused_ = true;
    will_be_repeated_ |= is_repeatable;
    refusal_counter_ = counter;
    return std::string(is_repeatable ? kLoadingCode : kUnavailableCode).append(reason);
  }

 private:
  /// Of two successive pieces, one has at least this size, because the buffers of client libraries
  /// are larger, and so are TCP's segments.
  static constexpr std::size_t kPieceBytesMin = 1'024;
  /// For this long after LOADING, input is refused if it may be another piece of that pipeline. The
  /// limit lets a client through that keeps sending long pipelines.
  static constexpr Nanos kPiecesApartMax = kSecond;

  std::uint64_t bytes_ = 0;  // received since the connection was last idle
  std::uint64_t commands_ = 0;
  Nanos refused_until_ = 0;
  ProxyCounter refusal_counter_ = ProxyCounter::kRefusedUnready;
  bool was_long_ = false;  // the input before the connection was last idle
  bool has_written_ = false;
  bool is_refused_ = false;
  bool will_be_repeated_ = false;  // It has got LOADING since the connection was last idle.
};

}  // namespace annulus::proxy
