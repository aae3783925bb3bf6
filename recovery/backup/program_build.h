// One build of a program that has services of its own. Backups record which builds have executed
// their commands, because an edited one would give other results when it executes them again.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "consensus/versions.h"

namespace annulus::recovery {

struct ProgramBuild {
  /// `newest` has the newest version that the build offers of each service. Its level is ignored.
  static ProgramBuild of(std::uint64_t id, consensus::Versions newest) {
    newest.of[0] = consensus::kOldestLevel;
    return {id, newest};
  }
  /// Takes whatever it can. The caller finds mistakes by comparing text() with what it has passed.
  static ProgramBuild parse(std::string_view text);
  /// Returns a text such as "build 00c0ffee00c0ffee versions 2,1,3".
  std::string text() const;

  /// Whether it may execute the commands of a service that `earlier` has executed. With a new
  /// version, the author vouches that the older ones behave as they did.
  bool may_replay(const ProgramBuild& earlier, std::uint8_t service) const {
    return id == earlier.id || newest.of_service(service) > earlier.newest.of_service(service);
  }
  bool operator==(const ProgramBuild&) const = default;

  std::uint64_t id = 0;
  consensus::Versions newest;
};

}  // namespace annulus::recovery
