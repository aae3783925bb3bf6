// Finds the largest MTU that passes between all machines of a cluster, in both directions. Each of
// them runs a trial at the same time, and sends ever larger probes to the others.
#pragma once

#include <chrono>
#include <cstdint>
#include <span>
#include <vector>

#include "dataplane/transport.h"

namespace annulus::doctor {

class MtuTrial {
 public:
  /// `transport` does not fragment, and outlives the trial.
  MtuTrial(dataplane::Transport& transport, std::uint64_t cluster,
           std::span<const dataplane::Endpoint> peers);

  /// Returns the MTU, or an error that names a peer that has not finished within `patience`.
  Result<std::uint32_t> run(std::chrono::seconds patience);

 private:
  struct Peer {
    dataplane::Endpoint endpoint;
    std::uint32_t heard = 0;      // The largest probe that has arrived from it.
    std::uint32_t confirmed = 0;  // The largest probe that it has received.
    std::uint32_t result = 0;     // The smallest MTU of its paths, or 0 while it still searches.
    std::uint32_t rounds_without_gain = 0;
    bool has_answered = false;  // in this round
  };

  void send_probes(const Peer& peer, Nanos now);
  void receive_probes(Nanos now);
  std::uint32_t own_result() const;

  dataplane::Transport& transport_;
  const std::uint64_t cluster_;
  std::vector<Peer> peers_;
  std::vector<std::byte> probe_;
};

}  // namespace annulus::doctor
