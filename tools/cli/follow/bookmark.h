// How far a cluster has followed its source. The bookmark is a key of the cluster, which is written
// in the same transaction as the commands that it accounts for.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace annulus::tools {

/// It lies in database 0.
constexpr std::string_view kBookmarkKey = "annulus:follow:bookmark";

/// Returns kBookmarkKey, and with several partitions also the key of a copy in each of them. All
/// these keys begin with kBookmarkKey.
std::vector<std::string> bookmark_keys(std::uint32_t partitions);

/// A place in a source's replication stream.
struct StreamPosition {
  static constexpr std::string_view kNoId = "?";

  std::string replication_id{kNoId};
  std::uint64_t offset = 0;  // how many bytes precede it
};

struct Bookmark {
  enum class Phase : char {
    kLoading = 'L',  // The cluster needs a snapshot, or is being loaded with one.
    kFollowing = 'F',
    kDiverged = 'D',  // It has a whole snapshot, but could not apply a later command.
    kCuttingOver = 'C',
  };

  /// Returns nothing unless text() could have returned this.
  static std::optional<Bookmark> parse(const std::string& text);
  std::string text() const;

  /// A random number of the one process that may write.
  std::uint64_t owner = 0;
  /// How many steps the owner has written.
  std::uint64_t steps = 0;
  Phase phase = Phase::kLoading;
  StreamPosition position;
  /// The database that is selected at `position`.
  std::uint64_t database = 0;
  /// How many Sentinels have announced themselves in the stream. The text omits a count of 0.
  std::uint64_t sentinels = 0;
  /// Whether the stream has had a command that may store another result here than on the source.
  bool has_open_results = false;
};

}  // namespace annulus::tools
