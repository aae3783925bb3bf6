// Arbitrary text into what reads a configuration beside the TOML library: the check of its limits,
// lists of CPUs, and routers.
#include "dataplane/cpus.h"
#include "dataplane/dpdk/routing/router.h"
#include "node/config/toml_limits.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  namespace dataplane = annulus::dataplane;
  const std::string text(data, data + size);
  (void)annulus::tools::check_toml_limits({reinterpret_cast<const char*>(data), size}, "file");
  if (const auto cpus = dataplane::parse_cpu_list(text)) {
    const auto again = dataplane::parse_cpu_list(dataplane::to_cpu_list(*cpus));
    CHECK(again && *again == *cpus && cpus->back() < dataplane::kCpusMax);
  }
  if (const auto router = dataplane::parse_router(text)) {
    CHECK(router->next_hop(~router->address) == router->address);
  }
  return 0;
}
