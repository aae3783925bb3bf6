#include "node/remote_cluster.h"

#include <algorithm>
#include <exception>
#include <optional>

#include "dataplane/hosts/resolver.h"
#include "dataplane/quoting.h"
#include "dataplane/udp/udp_socket.h"
#include "node/assembly/client_options.h"
#include "node/assembly/guards/running_call.h"
#include "node/assembly/host_lookup.h"
#include "node/assembly/transports.h"
#include "node/config/secret_file.h"
#include "node/services.h"
#include "statemachine/client/fork_guard.h"

namespace annulus::tools {
namespace {

using dataplane::Endpoint;

/// Another process may take a port between its choice and its use.
constexpr int kPortTries = 5;

NodeConfig client_node(const RemoteOptions& options, const Endpoint& address) {
  NodeConfig node;
  node.kind = NodeKind::kProxy;  // no member
  node.name = "client";
  node.address = address;
  node.device = options.device;
  node.eal = options.eal;
  node.dpdk = options.dpdk;
  return node;
}

}  // namespace

Result<Endpoint> address_towards(const Endpoint& there) {
  const Result<Endpoint> resolved = dataplane::resolve(there);
  if (!resolved) return resolved.error();
  Result<Endpoint> source = dataplane::source_towards(*resolved);
  if (source) return source;
  return Error{source.error().message +
               "; set RemoteOptions::address to this client's address on the cluster's network"};
}

struct RemoteCluster::Impl {
  Impl(Config loaded, RemoteOptions chosen)
      : config(std::move(loaded)),
        options(std::move(chosen)),
        ring(client_configuration(config.cluster)) {}

  Result<dataplane::Transport*> open_transport();
  Result<dataplane::Transport*> next_at_address();
  bool reads_only(std::uint8_t service, std::string_view command);

  const Config config;
  const RemoteOptions options;
  const consensus::Configuration ring;
  dataplane::TscClock clock;
  std::vector<std::unique_ptr<dataplane::Transport>> transports;  // outlive the clients
  std::size_t transports_used = 0;  // of those that were opened together, at options.address
  std::optional<statemachine::ForkGuard> fork_guard;  // of those transports
  std::vector<std::unique_ptr<statemachine::BlockingClient>> blocking_clients;
  std::vector<std::unique_ptr<statemachine::Client>> clients;
  statemachine::BlockingClient* caller = nullptr;  // the client behind call()
  // By id, the services that call() asks whether a command only reads.
  std::map<std::uint8_t, std::unique_ptr<statemachine::Service>> asked;
};

RemoteCluster::RemoteCluster(Config config, RemoteOptions options)
    : impl_(std::make_unique<Impl>(std::move(config), std::move(options))) {}

RemoteCluster::~RemoteCluster() = default;

const ClusterConfig& RemoteCluster::config() const { return impl_->config.cluster; }

Result<std::unique_ptr<RemoteCluster>> RemoteCluster::open(const std::string& config_path,
                                                           const RemoteOptions& options) {
  auto config = load_config(config_path, ServiceNames::kAny);
  if (!config) return config.error();
  if (!options.secret_file.empty()) config->cluster.secret_file = options.secret_file;
  if (!config->cluster.secret_file.empty()) {
    if (const auto keys = read_secret_file(config->cluster.secret_file); !keys) return keys.error();
  }
  if (config->cluster.transport == TransportKind::kDpdk &&
      (options.device.empty() || options.address.empty())) {
    return Error{config_path +
                 ": this cluster uses transport dpdk, so a client needs its own port; set "
                 "RemoteOptions::device and RemoteOptions::address"};
  }
  for (const ServiceConfig& service : config->cluster.services) {
    if (config->cluster.partitions == 1 || find_service(service.name) != nullptr) continue;
    return Error{config_path +
                 ": this cluster is partitioned, so a client needs each service's code to route "
                 "commands, but this program has no service '" +
                 service.name + "'; pass it to offer_services() first"};
  }
  return std::unique_ptr<RemoteCluster>(new RemoteCluster(std::move(config).value(), options));
}

Result<std::uint8_t> RemoteCluster::service(const std::string& name) const {
  if (const std::uint8_t id = service_id(impl_->config.cluster.services, name); id != 0) return id;
  std::string names;
  for (const ServiceConfig& service : impl_->config.cluster.services) {
    names += (names.empty() ? "" : ", ") + service.name;
  }
  return Error{impl_->config.path + ": has no service '" + name + "'; " +
               (names.empty() ? "list the services that its nodes run in [[services]]"
                              : "its services are: " + names)};
}

Result<statemachine::BlockingClient::Reply> RemoteCluster::call(const std::string& service,
                                                                std::string_view command) {
  const auto id = this->service(service);
  if (!id) return id.error();
  if (impl_->caller == nullptr) {
    const auto made = make_blocking_client();
    if (!made) return made.error();
    impl_->caller = *made;
  }
  bool is_read = false;
  try {
    is_read = impl_->reads_only(*id, command);
  } catch (...) {
    return Error{"service '" + service + "' cannot tell whether the command only reads (" +
                 log_text(describe_exception(std::current_exception())) +
                 "), so the command was not sent"};
  }
  if (is_read) {
    auto reply =
        impl_->caller->call(*id, statemachine::kReadOnly, std::as_bytes(std::span(command)));
    // The nodes may have other code, by which it writes: then it was not executed.
    if (!reply || reply->status != statemachine::CommandStatus::kMalformed) return reply;
  }
  return impl_->caller->call(*id, command);
}

bool RemoteCluster::Impl::reads_only(std::uint8_t service, std::string_view command) {
  const auto [entry, first] = asked.try_emplace(service);
  if (first) {
    const ServiceConfig& named = config.cluster.services[service - 1];
    if (const ServiceMaker* const maker = find_service(named.name)) {
      entry->second = maker->make({service, std::uint64_t{named.memory_mb} << 20U});
    }
  }
  return entry->second != nullptr && only_reads(*entry->second, std::as_bytes(std::span(command)));
}

bool only_reads(const statemachine::Service& service, std::span<const std::byte> body) {
  statemachine::Footprint footprint;
  service.footprint(body, footprint);
  const auto accesses = footprint.accesses();
  return !accesses.empty() && std::ranges::none_of(accesses, &statemachine::Access::write);
}

Result<dataplane::Transport*> RemoteCluster::Impl::open_transport() {
  if (!options.address.empty()) return next_at_address();
  for (int tries = 1;; ++tries) {
    const auto address = address_towards_cluster(config.cluster);
    if (!address) return address.error();
    auto opened = tools::open_transport(config.cluster, client_node(options, *address));
    if (!opened && tries == kPortTries) return opened.error();
    if (!opened) continue;
    transports.push_back(std::move(opened).value());
    return transports.back().get();
  }
}

/// A DPDK port's queues are fixed when it starts, so the first client opens the transports of all.
Result<dataplane::Transport*> RemoteCluster::Impl::next_at_address() {
  if (fork_guard && fork_guard->is_in_child()) {
    return Error{"the ports at " + options.address +
                 " belong to the process that called fork(); open a RemoteCluster with another "
                 "RemoteOptions::address in the child"};
  }
  if (transports_used == options.clients_max) {
    return Error{"all " + std::to_string(options.clients_max) + " clients at " + options.address +
                 " are in use; raise RemoteOptions::clients_max"};
  }
  if (transports.empty()) {
    const auto first = dataplane::parse_endpoint(options.address);
    if (!first) return first.error();
    if (first->port + std::uint64_t{options.clients_max} > 65'536) {
      return Error{options.address + ": there are not enough ports above this one for " +
                   std::to_string(options.clients_max) +
                   " clients; choose a lower port in RemoteOptions::address"};
    }
    Server server{"client", {}};
    for (Endpoint address = *first; server.nodes.size() < options.clients_max; ++address.port) {
      server.nodes.push_back(client_node(options, address));
    }
    auto opened = open_transports(config.cluster, server);
    if (!opened) return opened.error();
    transports = std::move(opened).value();
    fork_guard.emplace();
  }
  return transports[transports_used++].get();
}

Result<statemachine::BlockingClient*> RemoteCluster::make_blocking_client() {
  const auto transport = impl_->open_transport();
  if (!transport) return transport.error();
  impl_->blocking_clients.push_back(std::make_unique<statemachine::BlockingClient>(
      client_options(impl_->config.cluster, impl_->config.process), impl_->ring, **transport,
      impl_->clock));
  return impl_->blocking_clients.back().get();
}

Result<statemachine::Client*> RemoteCluster::make_client(
    statemachine::CompletionSink& sink,
    const std::function<void(statemachine::ClientOptions&)>& adjust) {
  const auto transport = impl_->open_transport();
  if (!transport) return transport.error();
  statemachine::ClientOptions options =
      client_options(impl_->config.cluster, impl_->config.process);
  if (adjust) adjust(options);
  impl_->clients.push_back(
      std::make_unique<statemachine::Client>(options, impl_->ring, **transport, sink));
  return impl_->clients.back().get();
}

}  // namespace annulus::tools
