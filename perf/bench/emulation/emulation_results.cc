#include "perf/bench/emulation/emulation_results.h"

#include <cstdio>
#include <sstream>

#include "perf/bench/result_text.h"

namespace annulus::bench {
namespace {

std::string shortest_text(double number) {
  std::ostringstream text;
  text << number;
  return text.str();
}

}  // namespace

Spread rate_of(const EmulationOptions& options, const EmulatedFigures& figures) {
  return spread_of({figures.per_second.begin(), figures.per_second.begin() + options.rounds});
}

Spread p999_of(const EmulationOptions& options, const EmulatedFigures& figures) {
  return spread_of({figures.p999_us.begin(), figures.p999_us.begin() + options.rounds});
}

Result emulated_result(const EmulationOptions& options, const EmulatedFigures& figures) {
  const bool is_real = options.placement == EmulationOptions::Placement::kTwoRealCores;
  const bool has_own_cores = options.placement == EmulationOptions::Placement::kOwnCores;
  const std::string cores = has_own_cores ? std::to_string(options.cores) : "2 in all";
  Result result{.experiment = "emulate",
                .label = std::string(options.load.name) + (is_real ? ", real" : ", emulated"),
                .config = {{"cores", cores},
                           {"groups", std::to_string(options.groups)},
                           {"replicas", std::to_string(options.replicas)},
                           {"reads", options.orders_reads ? "ordered" : "index"},
                           {"clients", std::to_string(options.clients_used())},
                           {"keys", std::to_string(options.keys)},
                           {"value_bytes", std::to_string(options.load.value_bytes)},
                           {"rate", options.rate != 0 ? grouped_text(options.rate) : "closed loop"},
                           {"ttl_seconds", std::to_string(options.ttl_seconds)},
                           {"race", options.races ? "auto" : "off"},
                           {"disk_tail_us", shortest_text(options.disk_tail_us)},
                           {"mtu", std::to_string(options.mtu)},
                           {"gigabits_per_second", shortest_text(options.gigabits_per_second)},
                           {"round_trip_us", shortest_text(options.round_trip_us)},
                           {"durability", options.has_disks ? "disk" : "memory"},
                           {"limit", figures.limit.data()}},
                .per_second = rate_of(options, figures).median,
                .unit = is_real ? "commands/s" : "commands/s, emulated",
                .latency = figures.latency,
                .hashes_compared = true,
                .state_hashes_equal = true};
  note(result, "per_second", rate_of(options, figures));
  note(result, "p999_us_of_a_round", p999_of(options, figures));
  result.extra["page_faults_per_second"] = figures.page_faults_per_second;
  result.extra["busiest_core_share"] = figures.core_share;
  result.extra["busiest_link_share"] = figures.link_share;
  result.extra["busiest_disk_share"] = figures.disk_share;
  result.extra["packets_dropped"] = static_cast<double>(figures.packets_dropped);
  if (figures.loaded_bytes != 0) {
    result.extra["loaded_bytes"] = static_cast<double>(figures.loaded_bytes);
    result.extra["load_ms"] = static_cast<double>(figures.load_time) / kMillisecond;
  }
  for (const EmulatedFigures::Role& role : figures.roles) {
    if (role.threads != 0) result.cpu_ns_per_command[role.name.data()] = role.ns_per_command;
  }
  return result;
}

void print_conditions(const EmulationOptions& options) {
  std::printf("EMULATED: servers with encryption and fanout, %g Gbit/s, MTU %u, round trip %g us, ",
              options.gigabits_per_second, options.mtu, options.round_trip_us);
  if (!options.has_disks) {
    std::printf("in memory.\n");
    return;
  }
  constexpr std::array kStateDisks{"shared", "own", "none"};
  std::printf("disks of %g MB/s and %g us, state disk: %s.\n", options.disk_mb_per_second,
              options.disk_latency_us,
              kStateDisks.at(static_cast<std::size_t>(options.state_disk)));
}

}  // namespace annulus::bench
