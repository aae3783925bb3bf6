// Opens a directory of `annulus dev --durability disk`, and prints a hash of each service of each
// replica. Unlike that command it runs no proxy, whose ticks of the clock would change the state.
// `annulus node` would not do, because no configuration file can name the id of every such cluster.
#include <array>
#include <chrono>
#include <cinttypes>
#include <cstdio>
#include <cstdlib>
#include <thread>

#include "node/cluster.h"
#include "services/kv/kv_codec.h"

namespace {

using annulus::statemachine::ContentHash;
using annulus::statemachine::Service;
using annulus::statemachine::StateHashes;
using annulus::tools::Cluster;
using annulus::tools::ClusterOptions;

constexpr const char* kUsage =
    "usage: directory_hashes DIRECTORY PARTITIONS HASH_TAGS LOG_MB MEMORY_MB END_OF_LOGS";

int fail(const std::string& message) {
  std::fprintf(stderr, "%s\n", message.c_str());
  return 1;
}

std::uint32_t number_in(const char* text) {
  return static_cast<std::uint32_t>(std::strtoul(text, nullptr, 10));
}

/// A replica skips the values of other partitions. This one concerns them all and changes no
/// service, so every replica comes to show that it has passed the stored values.
void order_a_count(annulus::statemachine::BlockingClient& client) {
  namespace kv = annulus::statemachine::kv;
  const kv::KvRequest request{.op = kv::KvOp::kCount};
  std::array<std::byte, 64> room{};
  const std::span<std::byte> body = std::span(room).first(kv::body_bytes(request));
  kv::encode(request, body);
  (void)client.call(1, 0, body);
}

/// The caller ends the program if this takes too long.
std::vector<StateHashes> wait_for_instance(Cluster& cluster, std::uint64_t instance) {
  const auto has_executed = [instance](const StateHashes& replica) {
    return raw(replica.executed) >= instance;
  };
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(100))) {
    const auto replicas = cluster.state_hashes();
    if (replicas && std::ranges::all_of(*replicas, has_executed)) return *replicas;
  }
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 7) return fail(kUsage);
  ClusterOptions options{.durability = annulus::tools::Durability::kDisk,
                         .directory = argv[1],
                         .log_mb = number_in(argv[4]),
                         .partitions = number_in(argv[2]),
                         .hash_tags = number_in(argv[3]) != 0};
  options.process.runtime = options.directory;
  options.process.idle = "sleep";
  for (const std::string& name : annulus::tools::service_names()) {
    options.service_names.push_back({.name = name, .memory_mb = number_in(argv[5])});
  }
  std::vector<const Service*> services;
  options.services = [&services, make = annulus::tools::service_factory(options.service_names)] {
    annulus::tools::Services made = make();
    for (std::size_t id = 1; id < made.size(); ++id) services.push_back(made[id].get());
    return made;
  };
  const auto made = Cluster::create(options);
  if (!made) return fail(made.error().message);
  Cluster& cluster = **made;
  annulus::statemachine::BlockingClient& client = cluster.make_blocking_client();
  if (const auto started = cluster.start(); !started) return fail(started.error().message);
  order_a_count(client);
  const std::vector<StateHashes> replicas = wait_for_instance(cluster, number_in(argv[6]));
  cluster.stop();
  if (!agree(replicas)) return fail("the replicas differ, or have kept wrong hashes");
  const std::size_t per_replica = options.service_names.size();
  if (services.size() != replicas.size() * per_replica) return fail("a replica has fallen back");
  for (std::size_t i = 0; i < services.size(); ++i) {
    std::vector<ContentHash> classes(services[i]->key_classes());
    services[i]->recompute_hashes(classes);
    std::printf("partition %zu, service %zu: %016" PRIx64 "\n", i / per_replica / options.replicas,
                i % per_replica + 1, annulus::statemachine::fold_hashes(0, classes));
  }
  return 0;
}
