// The id of a stream entry, and its text form "milliseconds-sequence".
#pragma once

#include <array>
#include <compare>
#include <cstdint>
#include <optional>
#include <string_view>

namespace annulus::statemachine::kv::redis {

struct StreamId {
  std::uint64_t ms = 0;
  std::uint64_t sequence = 0;

  auto operator<=>(const StreamId&) const = default;

  /// Returns nothing for the highest id.
  std::optional<StreamId> next() const;
  /// Returns nothing for the lowest id.
  std::optional<StreamId> previous() const;

  /// `default_sequence` is used if the text has only the milliseconds.
  static std::optional<StreamId> parse(std::string_view text, std::uint64_t default_sequence = 0);
};

/// No entry has this id.
constexpr StreamId kLowestStreamId{};
constexpr StreamId kHighestStreamId{UINT64_MAX, UINT64_MAX};

class StreamIdText {
 public:
  explicit StreamIdText(StreamId id);

  std::string_view view() const { return {text_.data(), bytes_}; }

 private:
  static constexpr std::size_t kDigitsMax = 20;

  std::array<char, 2 * kDigitsMax + 1> text_{};
  std::size_t bytes_ = 0;
};

}  // namespace annulus::statemachine::kv::redis
