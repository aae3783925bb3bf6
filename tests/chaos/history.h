// What the clients of `annulus chaos` sent and saw. Every request is a transaction of reads and
// writes. Each write stores the id of its transaction, so a reply shows who wrote what it returns.
#pragma once

#include <compare>
#include <cstdint>
#include <deque>
#include <string>
#include <vector>

#include "dataplane/clock.h"

namespace annulus::chaos {

constexpr std::uint32_t kServers = 3;
/// Clients are numbered like the servers whose Redis ports they use, and this one follows them.
constexpr std::uint32_t kNativeClient = kServers;

/// Counts from 1, in the order of sending.
using TransactionId = std::uint32_t;

enum class KeyType : std::uint8_t {
  kString,    // APPEND and GET
  kList,      // RPUSH and LRANGE
  kRegister,  // SET and GET
  kLarge,     // a register whose values may exceed a batch
  kTree,      // a key of the B-tree, which is inserted once
  kEntity,    // an entity of the journal, which behaves like kString
};

struct Key {
  KeyType type{};
  std::uint32_t number = 0;
  std::uint32_t tag = 0;  // The hash tag decides the partition. 0 means none.

  bool is_appended() const {
    return type == KeyType::kString || type == KeyType::kList || type == KeyType::kEntity;
  }
  std::string name() const;
  auto operator<=>(const Key&) const = default;
};

struct Access {
  Key key;
  bool is_write = false;
  std::vector<TransactionId> seen = {};  // The writers of what an answered read returned.
  std::uint32_t length = 0;              // The number of elements after an answered append.
};

enum class Form : std::uint8_t {
  kCommand,  // With several keys, this is MGET, MSET, BT.RANGE or a command of the journal.
  kMulti,
  kWatch,  // The first access is a read between WATCH and MULTI.
  kScript,
};

enum class Outcome : std::uint8_t {
  kUnknown,  // It may take effect at any later time, or never.
  kAnswered,
  kReplyLost,  // It was executed.
  kNotExecuted,
  kUnexpected,  // No fault justifies this reply.
};

struct Transaction {
  TransactionId id = 0;
  Form form{};
  std::vector<Access> accesses;
  std::uint32_t client = 0;
  std::uint32_t connection = 0;  // It differs after each reconnect.
  /// Whether it must keep the order of its connection.
  bool is_in_order = false;
  Nanos sent = 0;
  Nanos ended = kNever;
  Outcome outcome{};
  std::string error = {};

  bool writes() const;
  /// Whether it has certainly taken effect by the time `ended`.
  bool is_complete() const {
    return outcome == Outcome::kAnswered || outcome == Outcome::kReplyLost;
  }
};

/// A transaction is at the index `id - 1`.
using History = std::deque<Transaction>;

/// The time since the first call. A history needs a fresh reading before each request and after
/// each reply, because a thread can be descheduled at any point of its turn.
Nanos run_time();
/// Converts a run_time() to the time since 1970.
Nanos calendar_time(Nanos time);

/// A period in run_time(), such as that from sending a command to its reply.
struct Interval {
  Nanos begin = 0;
  Nanos end = kNever;
};

/// Adds a transaction that is about to be sent, and gives it its id and time.
Transaction& record(Transaction transaction, History& history);

std::string client_name(std::uint32_t client);
std::string describe(const Transaction& transaction);

}  // namespace annulus::chaos
