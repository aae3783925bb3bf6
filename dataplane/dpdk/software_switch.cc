#include "dataplane/dpdk/software_switch.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <filesystem>
#include <optional>
#include <utility>
#include <vector>

#include "dataplane/dpdk/bypass/bypass_memory.h"
#include "dataplane/dpdk/eal.h"
#include "dataplane/dpdk/ethernet_device.h"
#include "dataplane/dpdk/frame_memory.h"
#include "dataplane/dpdk/group_table.h"
#include "dataplane/dpdk/mbuf_pool.h"
#include "dataplane/dpdk/transmit_queue.h"

namespace annulus::dataplane {
namespace {

static_assert(kSwitchPortsMax <= RTE_MAX_ETHPORTS && kSwitchPortsMax <= BypassMemory::kPortsMax);
static_assert(kSwitchPortsMax <= 8 * sizeof(GroupTable::Ports));

/// Bursts that are taken from one port in a turn. The hub carries the traffic of all its processes
/// but gets no more turns on a shared core than each of them, so it does more in each.
constexpr std::uint32_t kBurstsPerTurn = 8;
/// How soon a port whose ring was full is tried again if the hub sleeps.
constexpr Nanos kRetryFullRingAfter = 50 * kMicrosecond;

/// How often the hub looks which ports may go around it.
constexpr Nanos kReviewBypassEvery = kMillisecond;

/// xorshift64*: a sequence that a seed repeats on every machine.
class Dice {
 public:
  explicit Dice(std::uint64_t seed) : state_(seed * 0x9e3779b97f4a7c15 + 1) {}
  double draw() {
    state_ ^= state_ >> 12;
    state_ ^= state_ << 25;
    state_ ^= state_ >> 27;
    return static_cast<double>((state_ * 0x2545f4914f6cdd1d) >> 11) * 0x1.0p-53;
  }
  bool hit(double probability) { return probability > 0 && draw() < probability; }

 private:
  std::uint64_t state_;
};

/// Which port a station was last heard on. Direct-mapped: a collision only costs a flood.
class StationTable {
 public:
  void learn(const MacAddress& mac, std::uint32_t port) {
    Entry& entry = entries_[slot(mac)];
    entry.mac = mac;
    entry.port = port;
  }
  std::optional<std::uint32_t> find(const MacAddress& mac) const {
    const Entry& entry = entries_[slot(mac)];
    if (entry.mac != mac || mac == MacAddress{}) return std::nullopt;
    return entry.port;
  }

 private:
  struct Entry {
    MacAddress mac;
    std::uint32_t port = 0;
  };
  static std::size_t slot(const MacAddress& mac) {
    return ((mac.bytes[3] * 31u + mac.bytes[4]) * 31u + mac.bytes[5]) % 1024;
  }
  std::array<Entry, 1024> entries_;
};

struct SwitchPort {
  SwitchPort(std::unique_ptr<EthernetDevice> opened, std::uint32_t queue_frames)
      : device(std::move(opened)), queue(*device, 0, queue_frames) {}
  Counters<SwitchCounter> counters;
  std::unique_ptr<EthernetDevice> device;
  TransmitQueue queue;
  std::array<std::uint64_t, 4> bypass_counted{};  // What `counters` include of the bypass.
};

struct Delayed {
  Nanos due;
  std::uint64_t order;  // of arrival: equal times keep it
  std::uint32_t to;
  rte_mbuf* mbuf;
  bool operator>(const Delayed& other) const {
    return due != other.due ? due > other.due : order > other.order;
  }
};

class MemifSwitch final : public SoftwareSwitch {
 public:
  MemifSwitch(const SwitchConfig& config, MbufPool pool)
      : pool_(std::move(pool)),
        dice_(config.seed),
        delayed_max_(config.delayed_frames_max),
        faults_(std::size_t{config.ports} * config.ports),
        bypass_(BypassMemory::create(config.directory, config.ports,
                                     config.mtu + EthernetDevice::kFramingBytes)) {
    delayed_.reserve(delayed_max_);
    ports_.reserve(config.ports);
  }
  ~MemifSwitch() override {
    for (const Delayed& frame : delayed_) rte_pktmbuf_free(frame.mbuf);
  }

  Status add_port(const SwitchConfig& config, std::uint32_t port);
  PollResult poll(Nanos now, std::uint32_t budget) override;
  std::uint32_t ports() const override { return static_cast<std::uint32_t>(ports_.size()); }
  LinkFaults& faults(std::uint32_t from, std::uint32_t to) override {
    if (bypass_ != nullptr) bypass_->header().open[from - 1] &= ~(1U << (to - 1));
    return between(from - 1, to - 1);
  }
  const Counters<SwitchCounter>& port_counters(std::uint32_t port) override;
  bool is_bypassed() const override { return is_bypassed_; }

 private:
  LinkFaults& between(std::uint32_t from, std::uint32_t to) {
    return faults_[from * ports_.size() + to];
  }
  std::uint32_t forward_burst(Nanos now, std::uint32_t from, std::uint32_t most);
  void forward(Nanos now, std::uint32_t from, rte_mbuf* mbuf);
  void pass(Nanos now, std::uint32_t from, std::uint32_t to, rte_mbuf* mbuf);
  void deliver(Nanos now, Nanos due, std::uint32_t to, rte_mbuf* mbuf);
  void enqueue(std::uint32_t to, rte_mbuf* mbuf);
  void flush(std::uint32_t number);
  BypassMemory::Ports receivers_of(const MacAddress& to) const;
  void update_routes(const MacAddress& to);
  void review_bypass();

  MbufPool pool_;  // before the ports, which receive into it
  std::vector<std::unique_ptr<SwitchPort>> ports_;
  Dice dice_;
  StationTable stations_;
  GroupTable groups_;
  const std::uint32_t delayed_max_;
  std::vector<Delayed> delayed_;  // heap, earliest first
  std::uint64_t arrivals_ = 0;
  std::vector<LinkFaults> faults_;              // by sender, then receiver
  const std::unique_ptr<BypassMemory> bypass_;  // It is null if the system has refused it.
  Nanos review_bypass_at_ = 0;
  bool is_bypassed_ = false;
};

Status MemifSwitch::add_port(const SwitchConfig& config, std::uint32_t port) {
  const std::string socket = switch_socket(config.directory, port);
  auto device =
      EthernetDevice::probe({.device = "net_memif" + std::to_string(port) +
                                       ",role=server,id=0,socket=" + socket + ",socket-abstract=no",
                             .mtu = config.mtu});
  if (!device) return device.error();
  if (Status status = device.value()->configure(pool_.get()); !status) return status;
  if (Status status = device.value()->start(); !status) return status;
  ports_.push_back(
      std::make_unique<SwitchPort>(std::move(device).value(), switch_queue_frames(config.mtu)));
  return {};
}

/// Forwards one burst of a port and returns its length.
std::uint32_t MemifSwitch::forward_burst(Nanos now, std::uint32_t from, std::uint32_t most) {
  std::array<rte_mbuf*, kBurstFrames> burst;
  EthernetDevice& device = *ports_[from]->device;
  const std::uint16_t count =
      device.receive(device.claim_receive_queue(), std::span{burst}.first(most));
  if (count == 0) return 0;
  for (std::uint16_t i = 0; i < count; ++i) forward(now, from, burst[i]);
  // The frames are copied out while they are still in the cache.
  for (std::uint32_t port = 0; port < ports_.size(); ++port) flush(port);
  return count;
}

PollResult MemifSwitch::poll(Nanos now, std::uint32_t budget) {
  std::uint32_t work = 0;
  const std::uint32_t most = std::min(budget, kBurstFrames);
  for (std::uint32_t port = 0; port < ports_.size(); ++port) {
    for (std::uint32_t bursts = 0; bursts < kBurstsPerTurn; ++bursts) {
      const std::uint32_t count = forward_burst(now, port, most);
      work += count;
      if (count < most) break;
    }
  }
  while (!delayed_.empty() && delayed_.front().due <= now) {
    std::pop_heap(delayed_.begin(), delayed_.end(), std::greater<>{});
    const Delayed frame = delayed_.back();
    delayed_.pop_back();
    enqueue(frame.to, frame.mbuf);
    ++work;
  }
  Nanos deadline = delayed_.empty() ? kNever : delayed_.front().due;
  for (std::uint32_t port = 0; port < ports_.size(); ++port) {
    flush(port);
    if (!ports_[port]->queue.empty()) deadline = std::min(deadline, now + kRetryFullRingAfter);
  }
  if (bypass_ != nullptr && now >= review_bypass_at_) {
    review_bypass_at_ = now + kReviewBypassEvery;
    review_bypass();
  }
  if (work != 0 || deadline != kNever) is_bypassed_ = false;
  return {.work = work, .deadline = deadline};
}

/// Returns no port for an address whose frames go to all.
BypassMemory::Ports MemifSwitch::receivers_of(const MacAddress& to) const {
  if (to.multicast()) return groups_.members(to) == GroupTable::kAllPorts ? 0 : groups_.members(to);
  const std::optional<std::uint32_t> port = stations_.find(to);
  return port ? 1U << *port : 0;
}

/// Follows a frame to `to`. A station shows where it is by a broadcast, and joins a group by a
/// multicast, so those may change any route.
void MemifSwitch::update_routes(const MacAddress& to) {
  if (receivers_of(to) != 0) bypass_->set_route(to, receivers_of(to));
  if (!to.multicast()) return;
  for (BypassMemory::Route& route : bypass_->routes()) {
    if (const auto ports = receivers_of(route.to); route.ports != ports) route.ports = ports;
  }
}

void MemifSwitch::review_bypass() {
  BypassMemory::Ports listeners = 0;
  is_bypassed_ = std::ranges::none_of(faults_, &LinkFaults::any);
  for (std::uint32_t port = 0; port < ports_.size(); ++port) {
    std::atomic<bool>& is_listening = bypass_->port(port).is_listening;
    if (!ports_[port]->device->link().is_up) {
      if (is_listening) is_listening = false;
    } else if (is_listening) {
      listeners |= 1U << port;
    } else {
      is_bypassed_ = false;
    }
  }
  for (std::uint32_t from = 0; from < ports_.size(); ++from) {
    BypassMemory::Ports open = listeners;
    for (std::uint32_t to = 0; to < ports_.size(); ++to) {
      if (between(from, to).any()) open &= ~(1U << to);
    }
    // A needless store would take the line out of the caches of all senders.
    if (bypass_->header().open[from] != open) bypass_->header().open[from] = open;
  }
}

const Counters<SwitchCounter>& MemifSwitch::port_counters(std::uint32_t port) {
  SwitchPort& own = *ports_[port - 1];
  if (bypass_ == nullptr) return own.counters;
  const auto growth = [&](std::size_t which, const Counter& counter) {
    const std::uint64_t value = counter.get();
    return value - std::exchange(own.bypass_counted[which], value);
  };
  const BypassMemory::Port& bypassed = bypass_->port(port - 1);
  const std::uint64_t frames = growth(0, bypassed.sent_frames);
  own.counters[SwitchCounter::kRxBypassed].add(frames);
  own.counters[SwitchCounter::kRxFrames].add(frames);
  own.counters[SwitchCounter::kRxBytes].add(growth(1, bypassed.sent_bytes));
  own.counters[SwitchCounter::kTxFrames].add(growth(2, bypassed.received_frames));
  own.counters[SwitchCounter::kTxBytes].add(growth(3, bypassed.received_bytes));
  return own.counters;
}

/// Takes the mbuf over; every receiver gets a reference of its own.
void MemifSwitch::forward(Nanos now, std::uint32_t from, rte_mbuf* mbuf) {
  Counters<SwitchCounter>& counters = ports_[from]->counters;
  counters[SwitchCounter::kRxFrames].add();
  counters[SwitchCounter::kRxBytes].add(mbuf->pkt_len);
  if (mbuf->data_len < sizeof(EthernetHeader)) {
    counters[SwitchCounter::kRxDropBad].add();
    rte_pktmbuf_free(mbuf);
    return;
  }
  const auto& ethernet = *rte_pktmbuf_mtod(mbuf, const EthernetHeader*);
  if (!ethernet.from.multicast()) stations_.learn(ethernet.from, from);
  const auto known =
      ethernet.to.multicast() ? std::optional<std::uint32_t>{} : stations_.find(ethernet.to);
  if (known) {
    if (*known != from) pass(now, from, *known, mbuf);
  } else {
    counters[SwitchCounter::kRxFlooded].add();
    groups_.snoop({rte_pktmbuf_mtod(mbuf, const std::byte*), mbuf->data_len}, from);
    const GroupTable::Ports members = groups_.members(ethernet.to);
    for (std::uint32_t to = 0; to < ports_.size(); ++to) {
      if (to != from && (members >> to & 1) != 0) pass(now, from, to, mbuf);
    }
  }
  if (bypass_ != nullptr) update_routes(ethernet.to);
  rte_pktmbuf_free(mbuf);
}

void MemifSwitch::pass(Nanos now, std::uint32_t from, std::uint32_t to, rte_mbuf* mbuf) {
  const LinkFaults& link = between(from, to);
  Counters<SwitchCounter>& counters = ports_[to]->counters;
  if (link.cut) return counters[SwitchCounter::kFaultCut].add();
  if (dice_.hit(link.loss)) return counters[SwitchCounter::kFaultLost].add();
  const bool twice = dice_.hit(link.duplicate);
  if (twice) counters[SwitchCounter::kFaultDuplicated].add();
  for (int copy = 0; copy < (twice ? 2 : 1); ++copy) {
    Nanos due = now + link.delay_min;
    if (link.delay_max > link.delay_min) {
      due +=
          static_cast<Nanos>(dice_.draw() * static_cast<double>(link.delay_max - link.delay_min));
    }
    if (dice_.hit(link.reorder)) due += link.reorder_by;
    deliver(now, due, to, mbuf);
  }
}

void MemifSwitch::deliver(Nanos now, Nanos due, std::uint32_t to, rte_mbuf* mbuf) {
  Counters<SwitchCounter>& counters = ports_[to]->counters;
  if (due > now && delayed_.size() == delayed_max_) {
    counters[SwitchCounter::kTxDropDelayFull].add();
    return;
  }
  rte_pktmbuf_refcnt_update(mbuf, 1);
  if (due <= now) return enqueue(to, mbuf);
  counters[SwitchCounter::kFaultDelayed].add();
  delayed_.push_back({.due = due, .order = arrivals_++, .to = to, .mbuf = mbuf});
  std::push_heap(delayed_.begin(), delayed_.end(), std::greater<>{});
}

void MemifSwitch::enqueue(std::uint32_t to, rte_mbuf* mbuf) {
  SwitchPort& port = *ports_[to];
  if (port.queue.full()) flush(to);
  if (!port.queue.push(mbuf, {.frames = 1, .bytes = mbuf->pkt_len})) {
    port.counters[SwitchCounter::kTxDropFull].add();
  }
}

void MemifSwitch::flush(std::uint32_t number) {
  SwitchPort& port = *ports_[number];
  if (port.queue.empty()) return;
  const TransmitQueue::Amount sent = port.queue.drain();
  if (bypass_ != nullptr) bypass_->wake(number);
  port.counters[SwitchCounter::kTxFrames].add(sent.frames);
  port.counters[SwitchCounter::kTxBytes].add(sent.bytes);
  // memif answers link_up() from a flag. Frames for a process that is gone must not reach the next.
  if (!port.queue.empty() && !port.device->link().is_up) {
    port.counters[SwitchCounter::kTxDropFull].add(port.queue.discard());
  }
}

/// Removes the socket of a switch that was killed; refuses one that answers.
Status claim_socket(const std::string& path) {
  sockaddr_un address{.sun_family = AF_UNIX};
  if (path.size() >= sizeof address.sun_path) {
    return Error{"socket '" + path + "': the path is longer than " +
                 std::to_string(sizeof address.sun_path - 1) +
                 " characters; choose a shorter directory"};
  }
  std::memcpy(address.sun_path, path.c_str(), path.size() + 1);
  const int probe = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  const bool served =
      probe >= 0 && connect(probe, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0;
  if (probe >= 0) close(probe);
  if (served) {
    return Error{"socket '" + path +
                 "': another hub is listening on it; stop that hub, or choose another directory"};
  }
  unlink(path.c_str());
  return {};
}

}  // namespace

Result<std::unique_ptr<SoftwareSwitch>> open_software_switch(const SwitchConfig& config) {
  if (config.ports < 2 || config.ports > kSwitchPortsMax) {
    return Error{"a hub has between 2 and " + std::to_string(kSwitchPortsMax) +
                 " ports, one for each process, but " + std::to_string(config.ports) +
                 " were requested"};
  }
  if (config.mtu < 1280 || config.mtu > kDpdkMtuMax) {
    return Error{"mtu = " + std::to_string(config.mtu) + " is not between 1280 and " +
                 std::to_string(kDpdkMtuMax)};
  }
  std::error_code failure;
  // Whoever can connect to a socket in there sees the packets, whatever the umask is.
  if (std::filesystem::create_directories(config.directory, failure)) {
    std::filesystem::permissions(config.directory, std::filesystem::perms::others_all,
                                 std::filesystem::perm_options::remove, failure);
  }
  if (failure) {
    return Error{"directory '" + config.directory + "': " + failure.message() +
                 "; choose one that this user may write to"};
  }
  for (std::uint32_t port = 1; port <= config.ports; ++port) {
    if (Status status = claim_socket(switch_socket(config.directory, port)); !status) {
      return status.error();
    }
  }
  const std::uint32_t data_bytes = frame_data_bytes("net_memif0", config.mtu);
  // A burst in hand, the queue of each port, what is held back, and the
  // free frames that this thread keeps.
  const std::uint32_t frames = kBurstFrames + config.ports * switch_queue_frames(config.mtu) +
                               config.delayed_frames_max + 2 * MbufPool::kCachedMax;
  const std::uint64_t bytes = frames * MbufPool::mbuf_bytes(data_bytes, config.eal.hugepages);
  if (Status status = start_eal(
          config.eal, config.eal.memory_mib != 0 ? config.eal.memory_mib : eal_memory_mib(bytes));
      !status) {
    return status.error();
  }
  auto pool = MbufPool::create("switch", frames, data_bytes);
  if (!pool) return pool.error();
  auto made = std::make_unique<MemifSwitch>(config, std::move(pool).value());
  for (std::uint32_t port = 1; port <= config.ports; ++port) {
    if (Status status = made->add_port(config, port); !status) return status.error();
  }
  return std::unique_ptr<SoftwareSwitch>(std::move(made));
}

}  // namespace annulus::dataplane
