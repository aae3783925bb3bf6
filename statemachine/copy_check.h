// Finds state that copies of a service lack before it is lost: what lies beside the segments or
// behind their used bytes, and what a state machine does not save, or saves in an order of each
// replica's own. Used by tests of services (service_harness.h) and at the first copy of a replica.
#pragma once

#include <cstdint>
#include <string>

#include "statemachine/service.h"

namespace annulus::statemachine {

/// Returns the beginning of a command or reply in quotes, with unprintable bytes escaped.
std::string quote_bytes(const std::string& bytes);
/// Tells an author that two executions of the same commands had this `difference`.
std::string explain_nondeterminism(const std::string& service, const std::string& difference);

class CopyCheck {
 public:
  /// Before from.prepare_segments() is called the first time.
  explicit CopyCheck(Service& from) : from_(from), empty_before_(from.segments().count() == 0) {}

  /// Puts a copy of the state into `to`, a new service of the same kind, as replicas do that come
  /// later. Fails if that is another state, and tells the author why.
  Status copy(Service& to);
  /// The same between before_segments_copied() and after_segments_copied().
  Status copy_segments(Service& to);

  /// After that: bytes of state, without headers.
  std::uint64_t bytes() const { return bytes_; }
  /// `what` is wrong with a copy, and what the author can do.
  Error fault(const std::string& what) const;

 private:
  Service& from_;
  const bool empty_before_;
  bool saves_ = false;  // it fills its segments for copies only
  std::uint64_t bytes_ = 0;
};

}  // namespace annulus::statemachine
