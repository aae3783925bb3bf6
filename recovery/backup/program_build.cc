#include "recovery/backup/program_build.h"

#include <format>
#include <sstream>

namespace annulus::recovery {

ProgramBuild ProgramBuild::parse(std::string_view text) {
  std::istringstream words{std::string(text)};
  ProgramBuild build;
  std::string key;
  words >> key >> std::hex >> build.id >> key >> std::dec;
  std::uint16_t version = 0;
  for (std::size_t service = 1; service < build.newest.of.size() && words >> version; ++service) {
    build.newest.of[service] = version;
    words.ignore();
  }
  return build;
}

std::string ProgramBuild::text() const {
  std::size_t last = newest.of.size() - 1;
  while (last > 1 && newest.of[last] == 1) --last;
  std::string text = std::format("build {:016x} versions {}", id, newest.of[1]);
  for (std::size_t service = 2; service <= last; ++service) {
    text += std::format(",{}", newest.of[service]);
  }
  return text;
}

}  // namespace annulus::recovery
