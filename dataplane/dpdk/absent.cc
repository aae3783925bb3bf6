// dpdk.h and software_switch.h in a build without DPDK: everything says so.
#include "dataplane/dpdk/dpdk.h"
#include "dataplane/dpdk/frame_memory.h"
#include "dataplane/dpdk/software_switch.h"

namespace annulus::dataplane {
namespace {

Error absent() {
  return {
      "transport 'dpdk': this program was built without DPDK; install libdpdk-dev (22.11 or "
      "later), "
      "run 'meson setup --reconfigure build -Ddpdk=enabled' and build again"};
}

}  // namespace

std::uint32_t eal_memory_mib(std::uint64_t) { return 0; }
MemoryPlan plan_dpdk_memory(const DpdkConfig&, std::uint32_t) { return {}; }
Result<std::vector<std::unique_ptr<Transport>>> open_dpdk_transports(const DpdkConfig&,
                                                                     std::span<const Endpoint>,
                                                                     std::shared_ptr<Stage>*) {
  return absent();
}
bool built_with_dpdk() { return false; }
void register_dpdk_thread() {}
Status serve_registry_on_telemetry(const Registry&) { return absent(); }
Result<std::unique_ptr<SoftwareSwitch>> open_software_switch(const SwitchConfig&) {
  return absent();
}

}  // namespace annulus::dataplane
