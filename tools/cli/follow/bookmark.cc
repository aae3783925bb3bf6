#include "tools/cli/follow/bookmark.h"

#include <sstream>

#include "services/kv/kv_key_space.h"

namespace annulus::tools {

std::optional<Bookmark> Bookmark::parse(const std::string& text) {
  Bookmark bookmark;
  char phase = 0;
  std::istringstream(text) >> bookmark.owner >> bookmark.steps >> phase >>
      bookmark.position.replication_id >> bookmark.position.offset >> bookmark.database >>
      bookmark.sentinels;
  bookmark.phase = Phase{phase};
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
         std::to_string(database) + (sentinels == 0 ? "" : " " + std::to_string(sentinels));
}

}  // namespace annulus::tools
