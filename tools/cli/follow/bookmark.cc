#include "tools/cli/follow/bookmark.h"

#include <sstream>

#include "services/kv/kv_key_space.h"
#include "services/kv/table/kv_table.h"
#include "statemachine/partition_map.h"

namespace annulus::tools {
namespace {

constexpr const char* kOpenResultsMark = " open";

}  // namespace

std::vector<std::string> bookmark_keys(std::uint32_t partitions) {
  namespace kv = statemachine::kv;
  std::vector<std::string> keys{std::string(kBookmarkKey)};
  if (partitions <= 1) return keys;
  for (const std::uint32_t first : statemachine::equal_partitions(kv::kKeyClasses, partitions)) {
    std::string& key = keys.emplace_back();
    std::uint32_t number = 0;
    do {
      key = keys[0] + ":" + std::to_string(number++);
    } while (kv::class_of(kv::KvTable::hash_of(kv::as_bytes(key))) != first);
  }
  return keys;
}

std::optional<Bookmark> Bookmark::parse(const std::string& text) {
  Bookmark bookmark;
  char phase = 0;
  std::istringstream(text) >> bookmark.owner >> bookmark.steps >> phase >>
      bookmark.position.replication_id >> bookmark.position.offset >> bookmark.database >>
      bookmark.sentinels;
  bookmark.phase = Phase{phase};
  bookmark.has_open_results = text.ends_with(kOpenResultsMark);
  const bool is_known = bookmark.phase == Phase::kLoading || bookmark.phase == Phase::kFollowing ||
                        bookmark.phase == Phase::kDiverged || bookmark.phase == Phase::kCuttingOver;
  if (!is_known || bookmark.database >= statemachine::kv::kDatabases || bookmark.text() != text) {
    return std::nullopt;
  }
  return bookmark;
}

std::string Bookmark::text() const {
  return std::to_string(owner) + " " + std::to_string(steps) + " " + static_cast<char>(phase) +
         " " + position.replication_id + " " + std::to_string(position.offset) + " " +
         std::to_string(database) + (sentinels == 0 ? "" : " " + std::to_string(sentinels)) +
         (has_open_results ? kOpenResultsMark : "");
}

}  // namespace annulus::tools
