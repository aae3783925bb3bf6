#include "node/assembly/divergence_advice.h"

namespace annulus::tools {

std::string divergence_advice(const std::vector<std::string>& services) {
  std::string suspects;
  for (const std::string& name : services) {
    if (!is_built_in_service(name)) suspects += (suspects.empty() ? "'" : " or '") + name + "'";
  }
  if (suspects.empty()) return "";
  return ". The likely cause is that service " + suspects +
         " is not deterministic, or has changed without a new version, so fix that first; see "
         "\"Replicas that differ\" in the manual";
}

}  // namespace annulus::tools
