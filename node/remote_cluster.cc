#include "node/remote_cluster.h"

#include <netinet/in.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "dataplane/udp/udp_socket.h"
#include "node/node.h"
#include "node/services.h"
#include "node/transports.h"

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
  const dataplane::Descriptor probe(socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(there.port);
  address.sin_addr.s_addr = htonl(there.address);
  socklen_t length = sizeof address;
  // Of a datagram socket, this sends nothing.
  if (connect(probe.get(), reinterpret_cast<const sockaddr*>(&address), length) != 0 ||
      getsockname(probe.get(), reinterpret_cast<sockaddr*>(&address), &length) != 0) {
    return Error{"cannot reach " + dataplane::to_string(there) +
                 " from this machine: " + std::strerror(errno) +
                 "; set RemoteOptions::address to this client's address on the cluster's network"};
  }
  return Endpoint{ntohl(address.sin_addr.s_addr), ntohs(address.sin_port)};
}

RemoteCluster::RemoteCluster(Config config, RemoteOptions options)
    : config_(std::move(config)),
      options_(std::move(options)),
      ring_(client_configuration(config_.cluster)) {}

RemoteCluster::~RemoteCluster() = default;

Result<std::unique_ptr<RemoteCluster>> RemoteCluster::open(const std::string& config_path,
                                                           const RemoteOptions& options) {
  auto config = load_config(config_path, ServiceNames::kAny);
  if (!config) return config.error();
  if (config->cluster.transport == TransportKind::kDpdk &&
      (options.device.empty() || options.address.empty())) {
    return Error{config_path +
                 ": this cluster uses transport dpdk, so a client needs its own port; set "
                 "RemoteOptions::device and RemoteOptions::address"};
  }
  for (const ServiceConfig& service : config->cluster.services) {
    const std::vector<std::string>& known = service_names();
    if (config->cluster.partitions == 1 || std::ranges::count(known, service.name) != 0) continue;
    return Error{config_path +
                 ": this cluster is partitioned, so a client needs each service's code to route "
                 "commands, but this program has no service '" +
                 service.name + "'; pass it to offer_services() first"};
  }
  return std::unique_ptr<RemoteCluster>(new RemoteCluster(std::move(config).value(), options));
}

Result<std::uint8_t> RemoteCluster::service(const std::string& name) const {
  if (const std::uint8_t id = service_id(config_.cluster.services, name); id != 0) return id;
  std::string names;
  for (const ServiceConfig& service : config_.cluster.services) {
    names += (names.empty() ? "" : ", ") + service.name;
  }
  return Error{config_.path + ": has no service '" + name + "'; " +
               (names.empty() ? "list the services that its nodes run in [[services]]"
                              : "its services are: " + names)};
}

Result<statemachine::BlockingClient::Reply> RemoteCluster::call(const std::string& service,
                                                                std::string_view command) {
  const auto id = this->service(service);
  if (!id) return id.error();
  if (caller_ == nullptr) {
    const auto made = make_blocking_client();
    if (!made) return made.error();
    caller_ = *made;
  }
  if (reads_only(*id, command)) {
    auto reply = caller_->call(*id, statemachine::kReadOnly, std::as_bytes(std::span(command)));
    // The nodes may have other code, by which it writes: then it was not executed.
    if (!reply || reply->status != statemachine::CommandStatus::kMalformed) return reply;
  }
  return caller_->call(*id, command);
}

bool RemoteCluster::reads_only(std::uint8_t service, std::string_view command) {
  const auto [asked, first] = asked_.try_emplace(service);
  if (first) {
    const ServiceConfig& config = config_.cluster.services[service - 1];
    const std::vector<std::string>& known = service_names();
    if (std::ranges::count(known, config.name) != 0) {
      asked->second = std::move(service_factory({config})()[1]);
    }
  }
  return asked->second != nullptr && only_reads(*asked->second, std::as_bytes(std::span(command)));
}

bool only_reads(const statemachine::Service& service, std::span<const std::byte> body) {
  statemachine::Footprint footprint;
  service.footprint(body, footprint);
  const auto accesses = footprint.accesses();
  return !accesses.empty() && std::ranges::none_of(accesses, &statemachine::Access::write);
}

Result<dataplane::Transport*> RemoteCluster::open_transport() {
  if (!options_.address.empty()) return next_at_address();
  for (int tries = 1;; ++tries) {
    const auto address = address_towards(config_.cluster.nodes.front().address);
    if (!address) return address.error();
    auto opened = tools::open_transport(config_.cluster, client_node(options_, *address));
    if (!opened && tries == kPortTries) return opened.error();
    if (!opened) continue;
    transports_.push_back(std::move(opened).value());
    return transports_.back().get();
  }
}

/// A DPDK port's queues are fixed when it starts, so the first client opens the transports of all.
Result<dataplane::Transport*> RemoteCluster::next_at_address() {
  if (transports_used_ == options_.clients_max) {
    return Error{"all " + std::to_string(options_.clients_max) + " clients at " + options_.address +
                 " are in use; raise RemoteOptions::clients_max"};
  }
  if (transports_.empty()) {
    const auto first = dataplane::parse_endpoint(options_.address);
    if (!first) return first.error();
    if (first->port + std::uint64_t{options_.clients_max} > 65'536) {
      return Error{options_.address + ": there are not enough ports above this one for " +
                   std::to_string(options_.clients_max) +
                   " clients; choose a lower port in RemoteOptions::address"};
    }
    Server clients{"client", {}};
    for (Endpoint address = *first; clients.nodes.size() < options_.clients_max; ++address.port) {
      clients.nodes.push_back(client_node(options_, address));
    }
    auto opened = open_transports(config_.cluster, clients);
    if (!opened) return opened.error();
    transports_ = std::move(opened).value();
  }
  return transports_[transports_used_++].get();
}

Result<statemachine::BlockingClient*> RemoteCluster::make_blocking_client() {
  const auto transport = open_transport();
  if (!transport) return transport.error();
  blocking_clients_.push_back(std::make_unique<statemachine::BlockingClient>(
      client_options(config_.cluster, consensus::kNoNode, config_.process.compress,
                     config_.process.reads),
      ring_, **transport, clock_));
  return blocking_clients_.back().get();
}

Result<statemachine::Client*> RemoteCluster::make_client(
    statemachine::CompletionSink& sink,
    const std::function<void(statemachine::ClientOptions&)>& adjust) {
  const auto transport = open_transport();
  if (!transport) return transport.error();
  statemachine::ClientOptions options = client_options(
      config_.cluster, consensus::kNoNode, config_.process.compress, config_.process.reads);
  if (adjust) adjust(options);
  clients_.push_back(std::make_unique<statemachine::Client>(options, ring_, **transport, sink));
  return clients_.back().get();
}

}  // namespace annulus::tools
