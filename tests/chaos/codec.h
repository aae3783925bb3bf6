// Turns transactions into values and Redis commands, and replies into their outcomes.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "tests/chaos/history.h"

namespace annulus::chaos {

/// The name of the service in entities/journal.h.
constexpr const char* kJournal = "journal";

/// What a transaction writes or appends to a key.
std::string value_of(const Key& key, TransactionId writer);
/// These store a result in `access`. They return false if no sequence of writes could produce it.
bool decode_value(std::string_view value, Access& access);
bool decode_length(std::uint64_t length, Access& access);

/// A reply of RESP2, or a map or a push of RESP3, which points into its input.
struct Reply {
  char type = 0;  // the first byte, or '_' for a null
  std::string_view text;
  std::vector<Reply> elements;

  /// Returns the number with which the text begins, or 0.
  std::int64_t integer() const;
};
/// Removes one reply from `input`. If that is incomplete, `input` is left at an arbitrary place.
std::optional<Reply> take_reply(std::string_view& input);

std::vector<std::vector<std::string>> commands_of(const Transaction& transaction);
/// Sets the outcome and the results from one reply for each command. `is_followed` says that the
/// connection has sent a later command, which allows the proxy to fail a read.
void decode_replies(const std::vector<Reply>& replies, bool is_followed, Transaction& transaction);
/// Whether a fault of the cluster may cause this error for a pipelined command.
bool is_caused_by_fault(std::string_view error);

}  // namespace annulus::chaos
