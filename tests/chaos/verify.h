// Checks a history for strict serializability and for the order of each connection. Like Elle
// (Kingsbury and Alvaro, VLDB 2020), it derives from the replies which transactions must precede
// which, and looks for cycles. Appends reveal the whole order of a key's writes. Concurrent SETs do
// not, so an anomaly among several registers can go unnoticed, but none is reported wrongly.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "tests/chaos/history.h"

namespace annulus::chaos {

enum class Anomaly : std::uint8_t {
  kUnexpectedReply,
  kUnwrittenValue,
  kExecutedTwice,
  kForkedKey,
  kNotSerializable,
  kWritesReordered,
  kReadBeforeEarlierWrite,
  kReadsGoBack,
  kReadAfterLaterWrite,
  kConnectionOrder,
};
/// A short name, a colon and a sentence.
const char* describe(Anomaly anomaly);

struct Verdict {
  std::uint64_t keys = 0;
  /// The lines of one example for each anomaly that occurred.
  std::map<Anomaly, std::vector<std::string>> anomalies;
};

Verdict verify(const History& history);

}  // namespace annulus::chaos
