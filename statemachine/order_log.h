// What a replica keeps on its disk of the order since its state was written there last: of each
// command that changes something, who sent it and which keys it has to do with, but not what it
// says. So a replica that starts knows at once what was executed, and which new commands have
// nothing to do with that, long before it has it all from the acceptors (old_commands.h).
//
// It only ever helps: what is missing at its end, or all of it, is learned from the acceptors
// before anything new.
#pragma once

#include <cstdint>
#include <span>

#include "consensus/types.h"
#include "dataplane/clock.h"
#include "statemachine/batch.h"
#include "statemachine/on_demand.h"

namespace annulus::statemachine {

/// Of one value. Followed by a batch (batch.h) of the value's commands but for those that only
/// read. In place of its flags each has an OrderedAs, and a body that goes with it.
struct OrderRecord {
  u64le instance;
  u64le content_hash;  // of the value
  u64le growth;        // by how much all of it may shrink the room of services, at most
  u64le order_hash;    // Delivery::order_hash; 0 from earlier releases
};
static_assert(sizeof(OrderRecord) == 32);

enum class OrderedAs : std::uint8_t {
  kBody = 1,     // the body that it had: it concerns sessions, or lets a clock move on
  kTouches = 2,  // Touch[]: it was executed unless its session said otherwise
  kNothing = 3,  // empty: it was answered whatever its session said
};

/// On the worker's core.
class OrderLog {
 public:
  virtual ~OrderLog() = default;

  /// At the start: what came after the state on disk, record by record, without a gap. Empty: that
  /// was all. What a span shows stays until the next call.
  virtual std::span<const std::byte> next() = 0;

  /// Then: a state that has all up to `executed` is there, or about to be copied. What is appended
  /// from now on follows that. `anew`: and nothing before it is of use.
  virtual void begin(consensus::Instance executed, bool anew) = 0;
  virtual void append(std::span<const std::byte> record) = 0;
  /// What comes next cannot be said in it: nothing is kept until begin().
  virtual void stop() = 0;
  /// Writes some. Returns when to be called again.
  virtual Nanos poll(Nanos now) = 0;
};

}  // namespace annulus::statemachine
