#include "node/config/program_name.h"

#include <filesystem>

namespace annulus::tools {
namespace {

std::string& called() {
  static std::string name = "annulus";
  return name;
}

}  // namespace

const std::string& program_name() { return called(); }

void name_program(const std::string& path) {
  const std::string name = std::filesystem::path(path).filename();
  if (!name.empty()) called() = name;
}

}  // namespace annulus::tools
