#include "perf/bench/emulation/native_load.h"

#include <algorithm>

#include "node/assembly/node.h"

namespace annulus::bench {
namespace {

/// The clients have consecutive seeds.
LoadOptions emulated_load_options(const EmulationOptions& emulation, std::uint64_t seed) {
  const EmulatedLoad& load = emulation.load;
  LoadOptions options{.value_bytes = load.value_bytes, .keys = emulation.keys, .seed = seed};
  // The keys are loaded one at a time too, which would take minutes.
  if (load.outstanding == 1) options.keys = std::min<decltype(options.keys)>(options.keys, 1'000);
  options.window = std::min(options.window, load.outstanding);
  options.clients = load.outstanding / options.window;
  if (load.kind == EmulatedLoad::Kind::kScripts) options.script_command = "EVAL";
  if (load.kind == EmulatedLoad::Kind::kRanges) {
    options.service = ServiceKind::kBtree;
    options.mix = {.update = 0, .scan = 100};
    options.scans_max = load.outstanding;
    options.scan_parts = load.across_percent ? emulation.groups : 0;
    options.scans_across_percent = load.across_percent.value_or(0);
    if (load.has_clients_by_group) options.scanned_part = seed % emulation.groups;
  }
  if (load.kind == EmulatedLoad::Kind::kInserts) {
    options.service = ServiceKind::kBtree;
    options.mix = {.update = 50, .remove = 50};
  }
  options.rate = emulation.rate_of_client();
  options.ttl_ms = std::int64_t{emulation.ttl_seconds} * 1'000;
  options.knows_instances = emulation.timed_batches.has_value();
  return options;
}

statemachine::ClientOptions emulated_client_options(const tools::Config& config,
                                                    const LoadOptions& load) {
  statemachine::ClientOptions options = tools::client_options(config.cluster, config.process);
  adjust_for_load(load, options);
  return options;
}

}  // namespace

NativeLoad::NativeLoad(const EmulationOptions& options, std::uint64_t seed,
                       const tools::Config& config, std::unique_ptr<dataplane::Transport> transport)
    : transport_(std::move(transport)),
      options_(emulated_load_options(options, seed)),
      load_(options_),
      client_(emulated_client_options(config, options_),
              tools::client_configuration(config.cluster), *transport_, load_.sink()) {
  load_.attach(client_);
}

void NativeLoad::add_counters(dataplane::Registry& registry, const std::string& name) {
  transport_->register_counters(registry, name);
  tools::add_client_counters(registry, name, client_);
}

}  // namespace annulus::bench
