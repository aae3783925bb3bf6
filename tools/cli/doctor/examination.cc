#include "tools/cli/doctor/examination.h"

#include <sys/utsname.h>

namespace annulus::doctor {

std::vector<Finding> examine(const tools::Config* config, const std::string& name,
                             const TrialSeconds& trials) {
  const Machine machine;
  utsname system{};
  uname(&system);
  std::vector<Finding> findings = {check_kernel(system.release),
                                   check_io_uring(),
                                   check_clock_source(machine),
                                   check_time(),
                                   check_memory(machine),
                                   check_socket_buffers(machine),
                                   check_cpus(dataplane::this_host()),
                                   check_frequency(machine)};
  const auto add = [&](std::vector<Finding> more) {
    findings.insert(findings.end(), more.begin(), more.end());
  };
  add(check_hugepages(
      machine, config != nullptr ? hugepage_needs(machine, *config, name) : HugepageNeeds{}));
  if (config == nullptr) return findings;
  for (const std::string& warning : config->warnings) {
    findings.push_back(finding_of("configuration", Error{warning}, ""));
    findings.back().health = Health::kWeak;
    findings.back().reason = "the nodes start, but this is probably a mistake";
  }
  add(check_nodes(machine, *config, name, trials));
  return findings;
}

}  // namespace annulus::doctor
