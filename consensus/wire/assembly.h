// Collects the fragments of one value. A value of one fragment is kept by reference; a longer one
// is copied, once, into a contiguous buffer.
#pragma once

#include <cstdint>

#include "consensus/wire/messages.h"
#include "consensus/wire/pieces.h"
#include "dataplane/buffer.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

enum class AssemblyOutcome : std::uint8_t {
  kComplete,    // the fragment was the last one missing
  kPartial,     // taken; others are missing
  kDuplicate,   // was here already
  kMismatch,    // belongs to another value, or is cut differently
  kNoMemory,    // the pool is exhausted: treat as lost
  kBadContent,  // complete, but the bytes do not have the value's hash: everything was discarded
};

/// Counts an outcome that drops the fragment, in counters whose enum has the three reasons.
template <typename Enum>
void count_drop(AssemblyOutcome outcome, dataplane::Counters<Enum>& counters) {
  if (outcome == AssemblyOutcome::kMismatch) counters[Enum::kDropMismatch].add();
  if (outcome == AssemblyOutcome::kNoMemory) counters[Enum::kDropNoMemory].add();
  if (outcome == AssemblyOutcome::kBadContent) counters[Enum::kDropBadContent].add();
}

class Assembly {
 public:
  /// Forgets everything and waits for fragments of `value`.
  void start(const Value& value) {
    reset();
    value_ = value;
    started_ = true;
  }
  void reset() {
    bytes_.reset();
    fragments_ = {};
    started_ = false;
  }

  /// Adds one validated fragment. `payload_hash` is that of the frame, already verified against the
  /// payload. `pool` gives the buffer of a longer value.
  AssemblyOutcome add(const Value& value, const Fragment& fragment, const dataplane::Slice& payload,
                      std::uint64_t payload_hash, dataplane::BufferPool& pool);
  /// Takes a value that is complete elsewhere on this node.
  void set(const Value& value, const dataplane::Slice& bytes) {
    value_ = value;
    bytes_ = bytes;
    fragments_ = {1, 0};
    fragments_.finish();
    started_ = true;
  }

  bool started() const { return started_; }
  bool complete() const { return fragments_.count() != 0 && fragments_.complete(); }
  /// Bit i: fragment i is missing; all ones while the count is not known.
  std::uint64_t missing() const {
    return fragments_.count() == 0 ? ~std::uint64_t{0} : fragments_.missing();
  }
  bool partial() const { return !fragments_.complete(); }
  /// True if it holds a buffer of its own, not a frame's.
  bool copied() const { return fragments_.count() > 1; }
  const Value& value() const { return value_; }
  /// The whole value, once complete (empty for a no-op).
  const dataplane::Slice& bytes() const { return bytes_; }

 private:
  Value value_;
  dataplane::Slice bytes_;
  PieceJoiner<kFragmentsMax> fragments_;  // Its count is 0 until a fragment has arrived.
  bool started_ = false;
};

}  // namespace annulus::consensus
