#include "tools/cli/doctor/mtu_trial.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <thread>

#include "dataplane/frame.h"
#include "dataplane/hosts/host_id.h"
#include "dataplane/wire_int.h"

namespace annulus::doctor {
namespace {

constexpr Nanos kMtuRound = 20 * kMillisecond;
/// A size counts as too large once it has been lost in so many rounds in which the peer answered.
constexpr std::uint32_t kMtuRoundsWithoutGain = 25;
/// A machine that knows the outcome goes on for so long, because others may still lack its result.
constexpr Nanos kMtuLinger = kSecond;

/// Zeros follow it, up to the size that is being tried.
struct MtuProbe {
  u64le cluster;
  u32le heard;
  u32le result;
};
static_assert(sizeof(MtuProbe) == 16);

}  // namespace

MtuTrial::MtuTrial(dataplane::Transport& transport, std::uint64_t cluster,
                   std::span<const dataplane::Endpoint> peers)
    : transport_(transport), cluster_(cluster), probe_(transport.frame_bytes_max()) {
  CHECK(!peers.empty());
  for (const dataplane::Endpoint& peer : peers) peers_.push_back({peer});
}

Result<std::uint32_t> MtuTrial::run(std::chrono::seconds patience) {
  dataplane::TscClock clock;
  Nanos until = clock.now() + patience.count() * kSecond;
  while (clock.now() < until) {
    for (const Peer& peer : peers_) send_probes(peer, clock.now());
    for (const Nanos end = clock.now() + kMtuRound; clock.now() < end;) {
      receive_probes(clock.now());
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    for (Peer& peer : peers_) {
      if (std::exchange(peer.has_answered, false) && peer.confirmed != 0)
        ++peer.rounds_without_gain;
    }
    const bool is_done = own_result() != 0 && std::ranges::all_of(peers_, &Peer::result);
    if (is_done) until = std::min(until, clock.now() + kMtuLinger);
  }
  const Peer& worst = *std::ranges::min_element(peers_, {}, [](const Peer& peer) {
    return std::pair{peer.result, peer.confirmed};
  });
  if (worst.result != 0 && own_result() != 0) return std::min(worst.result, own_result());
  return Error{"the trial with " + dataplane::host_text(worst.endpoint.address) +
               " did not finish"};
}

/// The sizes exceed the confirmed one by each power of two, so a round finds one more bit of the
/// answer. The smallest probe always passes, and carries this machine's figures.
void MtuTrial::send_probes(const Peer& peer, Nanos now) {
  const MtuProbe probe{cluster_, peer.heard, own_result()};
  std::memcpy(probe_.data(), &probe, sizeof probe);
  const auto send = [&](std::uint32_t mtu) {
    const std::size_t bytes = mtu - dataplane::kIpUdpHeaderBytes;
    if (bytes > probe_.size()) return;
    dataplane::TxFrame frame{.to = peer.endpoint, .head = std::span(probe_).first(bytes)};
    transport_.transmit(now, {&frame, 1});
  };
  send(dataplane::kMtuMin);
  if (peer.confirmed == 0 || peer.rounds_without_gain >= kMtuRoundsWithoutGain) return;
  for (std::uint32_t step = 1; step < probe_.size(); step *= 2) send(peer.confirmed + step);
}

void MtuTrial::receive_probes(Nanos now) {
  std::array<dataplane::RxFrame, 64> frames;
  for (const dataplane::RxFrame& frame : std::span(frames).first(transport_.receive(now, frames))) {
    const auto peer = std::ranges::find(peers_, frame.from, &Peer::endpoint);
    if (peer == peers_.end() || frame.head.size() < sizeof(MtuProbe)) continue;
    const auto& probe = *reinterpret_cast<const MtuProbe*>(frame.head.data());
    if (probe.cluster != cluster_) continue;
    peer->has_answered = true;
    peer->heard = std::max(peer->heard, frame.head.size() + dataplane::kIpUdpHeaderBytes);
    if (probe.result != 0) peer->result = probe.result;
    const bool is_possible = probe.heard >= dataplane::kMtuMin &&
                             probe.heard <= probe_.size() + dataplane::kIpUdpHeaderBytes;
    if (!is_possible || probe.heard <= peer->confirmed) continue;
    peer->confirmed = probe.heard;
    peer->rounds_without_gain = 0;
  }
}

/// Returns the smallest MTU of the paths from this machine, or 0 while one is still unknown.
std::uint32_t MtuTrial::own_result() const {
  const bool is_known = std::ranges::all_of(
      peers_, [](const Peer& peer) { return peer.rounds_without_gain >= kMtuRoundsWithoutGain; });
  return is_known ? std::ranges::min_element(peers_, {}, &Peer::confirmed)->confirmed : 0;
}

}  // namespace annulus::doctor
