// A bounded table of the patterns of keys that commands have combined. Patterns that were combined
// with each other, also indirectly, form a family. A full table replaces similar patterns by their
// common prefix, and reports an overflow if there are none. It is not thread-safe.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace annulus::statemachine::kv {

/// A transaction that cannot write in several groups is recorded under this name, followed by that
/// of its command which has no bound.
constexpr std::string_view kUnboundedTransaction = "MULTI WITH ";

class CombinationRecord {
 public:
  static constexpr std::size_t kPatternsMax = 512;
  /// It is long enough for a quarterly job.
  static constexpr std::uint64_t kRememberedSeconds = std::uint64_t{100} * 24 * 3'600;

  struct Use {
    std::string command;  // the last one
    std::uint64_t count = 0;
    std::uint64_t last_s = 0;
    std::uint16_t databases = 0;  // a bit for each
    std::uint64_t family = 0;
  };
  using Uses = std::map<std::string, Use, std::less<>>;

  /// Forgets what is older than kRememberedSeconds. The record begins with the first call.
  void set_time(std::uint64_t now_s);
  /// Notes `count` commands that have combined keys of these patterns.
  void add(std::vector<std::string> patterns, std::uint16_t databases, std::string_view command,
           std::uint64_t count);
  /// Adds another record, whose clock is `lag_s` behind. The replicas of a group execute the same
  /// writes, so the higher count stays.
  void merge(const CombinationRecord& other, std::int64_t lag_s);

  std::string encode() const;
  static std::optional<CombinationRecord> decode(std::string_view text);

  /// kEveryKey is always a family by itself, so that it hides no other pattern.
  const Uses& uses() const { return uses_; }
  std::uint64_t now_s() const { return now_s_; }
  std::uint64_t age_of(std::uint64_t time_s) const { return time_s < now_s_ ? now_s_ - time_s : 0; }
  std::uint64_t reach_s() const { return age_of(since_s_); }
  bool has_overflowed() const { return overflowed_s_ != 0; }
  /// It rises with every new pattern or link, and with an overflow.
  std::uint64_t version() const { return version_; }

 private:
  Use* find(std::string_view pattern);
  void admit(const std::string& pattern);
  bool fold();
  void link(std::uint64_t family, std::uint64_t other);
  void link_all(const std::vector<std::string>& patterns);

  Uses uses_;
  std::uint64_t now_s_ = 0;
  std::uint64_t since_s_ = 0;
  std::uint64_t overflowed_s_ = 0;  // when a pattern was last left out, or 0
  std::uint64_t version_ = 0;       // It also numbers the families.
  bool is_unfoldable_ = false;      // fold() has failed, and the patterns are still the same.
};

}  // namespace annulus::statemachine::kv
