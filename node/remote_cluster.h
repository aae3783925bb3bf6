// A cluster that runs elsewhere, as its clients see it: by the configuration file that its nodes
// have.
//
//   auto cluster = RemoteCluster::open("cluster.toml");      // Result: check it, and what follows
//   auto reply = cluster.value()->call("seats", "12 Ada");
//
// and for more than a command now and then
//
//   auto service = cluster.value()->service("counter");
//   auto client = cluster.value()->make_blocking_client();
//   auto reply = client.value()->call(*service, 0, body);
//
// What is guaranteed of commands is the same as within one process (cluster.h).
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "dataplane/clock.h"
#include "dataplane/transport.h"
#include "node/config.h"
#include "statemachine/blocking_client.h"
#include "statemachine/client.h"
#include "statemachine/service.h"

namespace annulus::tools {

/// Where clients are in the cluster's network.
struct RemoteOptions {
  /// "10.0.0.9:4100"; "" over udp: this machine's, with any free port.
  std::string address = {};
  /// Over dpdk: the port that this process drives, as a server's `device`, `eal` and other DPDK
  /// keys describe it.
  std::string device = {};
  std::vector<std::string> eal = {};
  DpdkOptions dpdk = {};
  /// With an `address`: how many clients may be made, including the one that call() uses. They take
  /// consecutive UDP ports from that of `address` on, and over dpdk share the device.
  std::uint32_t clients_max = 1;
  /// Where this machine has the cluster's secret, if not at the configuration's `secret_file`.
  std::string secret_file = {};
};

class RemoteCluster {
 public:
  /// Reads the file; talks to nobody yet.
  static Result<std::unique_ptr<RemoteCluster>> open(const std::string& config_path,
                                                     const RemoteOptions& options = {});
  RemoteCluster(const RemoteCluster&) = delete;
  RemoteCluster& operator=(const RemoteCluster&) = delete;
  ~RemoteCluster();

  /// What commands for this one of the [[services]] carry.
  Result<std::uint8_t> service(const std::string& name) const;

  /// Has a service execute one command that is text, as a StateMachine's. One thread at a time. If
  /// this program has the service's code, which says that the command only reads, one replica
  /// executes it, and again if its answer is lost: that may be longer than what is kept of others.
  Result<statemachine::BlockingClient::Reply> call(const std::string& service,
                                                   std::string_view command);

  /// For one calling thread at a time. It lives as long as this object, as the next does.
  Result<statemachine::BlockingClient*> make_blocking_client();
  /// A client that the caller polls, from one thread; `sink` is called by whoever polls. `adjust`
  /// may change what the configuration proposes.
  Result<statemachine::Client*> make_client(
      statemachine::CompletionSink& sink,
      const std::function<void(statemachine::ClientOptions&)>& adjust = {});

  const ClusterConfig& config() const;

 private:
  struct Impl;
  RemoteCluster(Config config, RemoteOptions options);

  const std::unique_ptr<Impl> impl_;
};

/// Whether the service says that the command reads something, and writes nothing. One of which it
/// says nothing may write.
bool only_reads(const statemachine::Service& service, std::span<const std::byte> body);

/// This machine's address on the way to `there`, and a port that is free at the moment.
Result<dataplane::Endpoint> address_towards(const dataplane::Endpoint& there);

}  // namespace annulus::tools
