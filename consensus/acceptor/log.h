// What an acceptor node needs of stable storage, and what it gets back when it starts again.
// recovery/log/acceptor_log.h implements it. One core owns a log, that of its acceptor.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "consensus/types.h"
#include "dataplane/buffer.h"
#include "dataplane/clock.h"
#include "dataplane/counters.h"
#include "dataplane/transport.h"

namespace annulus::dataplane {
class WaitSet;
}

namespace annulus::consensus {

/// Something that must be on stable storage before what depends on it is said: an accept; or, with
/// no instance, a promise or (in `bytes`) a configuration.
struct Keep {
  std::uint64_t number = 0;  // the acceptor counts what it wants kept: 1, 2, 3 ...
  Instance instance{};
  Ballot ballot{};
  /// As the acceptor knew it just before. With a promise or a configuration: what is on stable
  /// storage already.
  Instance chosen_below{};
  Value value;
  dataplane::Slice bytes;
};

/// A value that is no longer in memory, and who wants it.
struct LogRead {
  Instance instance{};
  std::uint64_t fragments = 0;
  dataplane::Endpoint to;
};
struct LogValue {
  LogRead wanted;
  Ballot ballot{};  // at which it was accepted; 0: the log lost it
  Value value;
  dataplane::Slice bytes;
};

/// Half open; empty if `from` is not below `below`.
struct InstanceRange {
  Instance from{};
  Instance below{};
  bool contains(Instance i) const { return from <= i && i < below; }
  bool empty() const { return from >= below; }
  bool operator==(const InstanceRange&) const = default;
};

/// What an acceptor that starts again knows. "Known" is only what was read back undamaged: see
/// Acceptor::restore().
struct RecoveredAcceptor {
  std::vector<std::byte> configuration;  // the last that was kept; none: that of the bootstrap
  std::uint64_t incarnation = 0;         // Member::incarnation of whose log it is
  struct Accept {
    Instance instance{};
    Ballot ballot{};
    Value value;
    std::vector<std::byte> bytes;  // may be missing of a chosen one: the log gives it when asked
  };
  Ballot promised{};
  Instance chosen_below = kFirstInstance;
  std::vector<Accept> accepted;   // from chosen_below on, and the last ones before; ascending
  InstanceRange unknown;          // of these, what `accepted` does not list may have been accepted
  std::vector<Instance> missing;  // below chosen_below: chosen, but not readable here
  Instance trimmed_below = kFirstInstance;  // given up: decided, and needed by nobody from here
  OrderMark mark;  // the last that was stored; it may lie beyond chosen_below
  /// The log was last written in another file, so it may be older than the acceptor's last vote.
  bool is_copy = false;
};

struct LogProgress {
  std::uint64_t durable = 0;  // everything numbered up to here is on stable storage
  std::uint64_t space = 0;    // bytes that may still be kept
  bool busy = false;          // transfers are under way: poll again soon
  bool failed = false;        // nothing that was not durable will ever be
  std::uint32_t full = 0;     // of the whole log, in percent, what was not given up
  Nanos flush_time = 0;       // how long the last completed write took
};

/// A promise or a configuration is durable after this many flushes in a row. The log stores it
/// twice, and may first have to finish both copies of an earlier one.
constexpr Nanos kFlushesPerPromiseMax = 4;

class AcceptorLog {
 public:
  virtual ~AcceptorLog() = default;

  /// Valid until the first append.
  virtual const RecoveredAcceptor& recovered() const = 0;

  /// A copy counts as the original from now on, also at later starts.
  virtual void adopt_copy() {}

  /// Takes what is to be kept, in the order of the numbers; takes over the references.
  virtual void append(std::span<Keep> keeps) = 0;
  /// The acceptor's current mark. It is stored with whatever is written next.
  virtual void note(const OrderMark& /*mark*/) {}
  /// Starts the writes of what was appended. Once per burst.
  virtual void submit(Nanos now) = 0;
  virtual LogProgress poll(Nanos now) = 0;
  /// Makes the set readable whenever a transfer has ended. Returns false if the log cannot.
  virtual bool wake_through(const std::shared_ptr<dataplane::WaitSet>& /*waits*/) { return false; }

  /// What is below is not asked for any more: its room is for what comes. A log may keep it.
  virtual void trim(Instance /*below*/) {}
  /// Likewise, but the acceptor never learned what was chosen there. That has to be durable before
  /// any later accept: its `chosen_below` would vouch for whatever the log has of these instances.
  virtual void skip(Instance below) { trim(below); }
  /// Keeps the instances from `from` on in spite of trim(), until they fill half of the log. They
  /// do not count for LogProgress::full, so that nothing slows down for them. Instance 0 ends that.
  virtual void keep_for_backup(Instance from) = 0;
  /// Keeps instances for standbys in the same way. What it gives up for one of the two, it still
  /// keeps for the other.
  virtual void keep_for_standbys(Instance /*from*/) {}
  /// The first instance that can still be read.
  virtual Instance kept_from() const = 0;

  /// Asks for a value. False if too much was asked for already: whoever wants it will ask again.
  virtual bool read(const LogRead& wanted) = 0;
  virtual bool next_read(LogValue& value) = 0;

  virtual void add_counters(dataplane::Registry& registry, const std::string& node) = 0;
};

/// What keeping a value may take of LogProgress::space: the bytes, and what frames them.
constexpr std::uint64_t log_cost(std::uint32_t bytes) { return 8'192 + bytes + bytes / 32; }
/// What commands leave of it: for what coordinators have to propose when there is no other room.
constexpr std::uint64_t log_reserve(std::uint32_t value_bytes_max) {
  return 4 * log_cost(value_bytes_max);
}

}  // namespace annulus::consensus
