// The counter registry on DPDK's telemetry socket, for the stock client: dpdk-telemetry.py -f
// PREFIX.
#include <rte_telemetry.h>
#include <rte_version.h>

#include <cerrno>
#include <mutex>
#include <utility>

#include "dataplane/dpdk/dpdk.h"

namespace annulus::dataplane {
namespace {

// Telemetry's threads hold the mutex for as long as they read the registry or its counters.
std::mutex serving;
const Registry* served = nullptr;

void add_number(rte_tel_data* reply, const char* name, std::uint64_t value) {
#if RTE_VERSION >= RTE_VERSION_NUM(23, 3, 0, 0)
  rte_tel_data_add_dict_uint(reply, name, value);
#else
  rte_tel_data_add_dict_u64(reply, name, value);
#endif
}

std::string label(const Registry::Group& group) { return group.node + "/" + group.stage; }
std::string label(const Registry::NamedHistogram& named) { return named.node + "/" + named.name; }

template <typename Entries>
int list_labels(const Entries& entries, rte_tel_data* reply) {
  rte_tel_data_start_array(reply, RTE_TEL_STRING_VAL);
  for (const auto& entry : entries) {
    if (rte_tel_data_add_array_string(reply, label(entry).c_str()) != 0) return -ENOSPC;
  }
  return 0;
}

int answer_counters(const char*, const char* wanted, rte_tel_data* reply) {
  const std::lock_guard lock(serving);
  const auto groups = served->groups();
  if (wanted == nullptr || *wanted == '\0') return list_labels(groups, reply);
  for (const Registry::Group& group : groups) {
    if (label(group) != wanted) continue;
    rte_tel_data_start_dict(reply);
    for (std::size_t i = 0; i < group.values.size(); ++i) {
      add_number(reply, group.names[i], group.values[i].get());
    }
    return 0;
  }
  return -ENOENT;
}

int answer_latency(const char*, const char* wanted, rte_tel_data* reply) {
  const std::lock_guard lock(serving);
  const auto histograms = served->histograms();
  if (wanted == nullptr || *wanted == '\0') return list_labels(histograms, reply);
  for (const Registry::NamedHistogram& named : histograms) {
    if (label(named) != wanted) continue;
    const Histogram::Snapshot snapshot = named.histogram->snapshot();
    rte_tel_data_start_dict(reply);
    add_number(reply, "count", snapshot.count);
    add_number(reply, "p50", snapshot.at(0.50));
    add_number(reply, "p99", snapshot.at(0.99));
    add_number(reply, "p999", snapshot.at(0.999));
    add_number(reply, "max", snapshot.max);
    return 0;
  }
  return -ENOENT;
}

}  // namespace

Status serve_registry_on_telemetry(const Registry& registry) {
  const std::lock_guard lock(serving);
  if (std::exchange(served, &registry) != nullptr) return {};  // the commands stand already
  if (rte_telemetry_register_cmd("/annulus/counters", &answer_counters,
                                 "Lists NODE/STAGE names; with one, its counters") != 0 ||
      rte_telemetry_register_cmd("/annulus/latency", &answer_latency,
                                 "Lists NODE/NAME histograms; with one, its percentiles") != 0) {
    return Error{
        "dpdk: cannot register the /annulus commands with DPDK's telemetry; its command table is "
        "full or out of memory"};
  }
  return {};
}

}  // namespace annulus::dataplane
