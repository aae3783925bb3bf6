#include "dataplane/dpdk/ethernet_device.h"

#include <rte_dev.h>
#include <rte_errno.h>
#include <rte_version.h>
#include <sched.h>

#include <algorithm>
#include <array>
#include <bit>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "dataplane/dpdk/bond.h"
#include "dataplane/dpdk/driver_quirks.h"
#include "dataplane/dpdk/eal.h"
#include "dataplane/dpdk/frame_memory.h"
#include "dataplane/dpdk/host_checks.h"
#include "dataplane/dpdk/port_steering.h"

namespace annulus::dataplane {
namespace {

std::string reason(int result) { return rte_strerror(result < 0 ? -result : result); }

/// These report a largest frame of 1518 bytes and yet carry what fits their buffers; asking them
/// for more is refused, so they are left at their default (check_frame_room() has looked at the
/// buffers).
bool understates_mtu(const char* driver) {
  return std::strcmp(driver, "net_af_packet") == 0 || std::strcmp(driver, "net_memif") == 0;
}

/// These drivers have no card behind them, and report a link speed that means nothing.
bool is_software(const std::string& driver) {
  constexpr std::array kSoftware = {"net_af_packet", "net_af_xdp", "net_memif", "net_null",
                                    "net_pcap",      "net_tap",    "net_vhost", "net_virtio_user"};
  return std::ranges::find(kSoftware, driver) != kSoftware.end();
}

/// What rte_eth_dev_configure() accepts: drivers tell the longest frame, or the MTU, or both.
std::uint32_t mtu_max(const rte_eth_dev_info& info) {
  if (info.max_mtu != UINT16_MAX && info.max_rx_pktlen > info.max_mtu) return info.max_mtu;
  constexpr std::uint32_t kOverheadBytes = RTE_ETHER_HDR_LEN + RTE_ETHER_CRC_LEN;
  return std::min<std::uint32_t>(info.max_mtu, info.max_rx_pktlen - kOverheadBytes);
}

std::uint16_t rx_queues_for(const rte_eth_dev_info& info, std::uint32_t wanted) {
  if (!can_steer(info.hash_key_size, info.reta_size) ||
      (info.flow_type_rss_offloads & RTE_ETH_RSS_NONFRAG_IPV4_UDP) == 0) {
    return 1;
  }
  std::uint32_t queues = std::min<std::uint32_t>({wanted, info.max_rx_queues, info.max_tx_queues});
  // ESXi wants a power of two.
  if (std::string_view(info.driver_name) == "net_vmxnet3") queues = std::bit_floor(queues);
  return static_cast<std::uint16_t>(std::max(queues, 1U));
}

/// Other drivers than these pair their queues (virtio, memif, tap, af_xdp, netvsc). With more
/// transmit queues, they would deliver frames to receive queues that nobody polls.
std::uint16_t tx_queues_for(const rte_eth_dev_info& info, std::uint32_t wanted,
                            std::uint16_t rx_queues) {
  constexpr std::array kIndependent = {
      "mlx5_",   "net_bnxt",  "net_e1000_igb", "net_ena",  "net_i40e", "net_iavf", "net_ice",
      "net_igc", "net_ixgbe", "net_mlx4",      "net_null", "net_ring", "net_sfc",  "net_vmxnet3"};
  const std::string_view driver = info.driver_name;
  const bool independent = std::any_of(kIndependent.begin(), kIndependent.end(),
                                       [&](const char* name) { return driver.starts_with(name); });
  if (!independent) return rx_queues;
  if (driver == "net_vmxnet3") wanted = std::bit_ceil(wanted);  // ESXi wants a power of two.
  return static_cast<std::uint16_t>(
      std::max(std::min<std::uint32_t>(wanted, info.max_tx_queues), 1u));
}

constexpr std::array kDeviceEvents = {RTE_ETH_EVENT_INTR_RESET, RTE_ETH_EVENT_ERR_RECOVERING,
                                      RTE_ETH_EVENT_RECOVERY_SUCCESS,
                                      RTE_ETH_EVENT_RECOVERY_FAILED};

/// The ports of a device. Most are named after it, but not all: those of mlx4 are "mlx4_0 port 1"
/// and so on, whatever the PCI address.
std::vector<std::uint16_t> ports_of(const std::string& device) {
  const std::string name = device_name(device);
  std::vector<std::uint16_t> ports;
  std::uint16_t port = 0;
  RTE_ETH_FOREACH_DEV(port) {
    rte_eth_dev_info info;
    if (rte_eth_dev_info_get(port, &info) != 0 || info.device == nullptr) continue;
    if ((*info.dev_flags & RTE_ETH_DEV_REPRESENTOR) != 0) continue;
    if (name == rte_dev_name(info.device)) ports.push_back(port);
  }
  return ports;
}

Error step_error(const DeviceConfig& config, const char* step, int result, const EalLog& said) {
  const char* remedy =
      result == -ENOMEM   ? "; raise memory_mib, or lower rx_queue_frames and tx_queue_frames"
      : result == -EINVAL ? "; check that it supports mtu, rx_queue_frames and tx_queue_frames"
                          : "; 'annulus doctor' checks this machine";
  return {"device '" + config.device + "': " + step + " failed (" + reason(result) + ")" + remedy +
          said.quoted()};
}

void warn_of_fewer_queues(const DeviceConfig& config, const char* kind, unsigned granted,
                          unsigned wanted) {
  if (granted >= wanted) return;
  std::fprintf(stderr,
               "warning: device '%s': it grants %u of %u %s queues, so nodes share them, which is "
               "slower; check how many queues it may have, and that it has RSS for UDP\n",
               config.device.c_str(), granted, wanted, kind);
}

/// A server blocks SIGINT and SIGTERM to read them from a descriptor, which it polls only after the
/// port is open.
bool stop_signal_pending() {
  sigset_t pending;
  return sigpending(&pending) == 0 &&
         (sigismember(&pending, SIGINT) == 1 || sigismember(&pending, SIGTERM) == 1);
}

Error link_error(const DeviceConfig& config) {
  const std::string waited = "device '" + config.device + "': no link after " +
                             std::to_string(config.link_wait_ms) + " ms";
  const std::string socket = device_argument(config.device, "socket");
  if (device_name(config.device).starts_with("net_memif")) {
    return {
        waited + ": no hub accepted a connection on " + (socket.empty() ? "its socket" : socket) +
        "; start 'annulus hub' on that directory first, and give each process a socket of its own"};
  }
  return {waited +
          "; check the cable and the switch port, raise link_wait_ms, or set it to 0 to start "
          "without a link"};
}

}  // namespace

Result<std::unique_ptr<EthernetDevice>> EthernetDevice::probe(const DeviceConfig& config) {
  const std::string interface = device_argument(config.device, "iface");
  const std::string name = device_name(config.device);
  if (name.starts_with("net_af_")) {
    if (Status status = check_interface(interface, config.mtu); !status) return status.error();
  }
  if (Status status = check_frame_room(config.device, config.mtu); !status) return status.error();
  std::unique_ptr<EthernetDevice> device(new EthernetDevice(config));
  if (Status status = device->find(); !status) return status.error();
  if (device->is_bond_) {
    if (Status status = device->attach_members(); !status) return status.error();
  }
  for (const rte_eth_event_type event : kDeviceEvents) {
    rte_eth_dev_callback_register(device->id_, event, &on_event, device.get());
  }
  return device;
}

int EthernetDevice::on_event(std::uint16_t /*port*/, rte_eth_event_type event, void* device,
                             void* /*result*/) {
  EthernetDevice& self = *static_cast<EthernetDevice*>(device);
  if (event == RTE_ETH_EVENT_INTR_RESET) self.reset_requested_ = true;
  if (event == RTE_ETH_EVENT_ERR_RECOVERING) self.recovery_ = Recovery::kRunning;
  if (event == RTE_ETH_EVENT_RECOVERY_SUCCESS) self.recovery_ = Recovery::kSucceeded;
  if (event == RTE_ETH_EVENT_RECOVERY_FAILED) self.recovery_ = Recovery::kFailed;
  return 0;
}

EthernetDevice::Recovery EthernetDevice::take_recovery() {
  Recovery latest = Recovery::kSucceeded;
  recovery_.compare_exchange_strong(latest, Recovery::kNone);
  return latest;
}

/// A bond sends nothing while it waits for LACP.
bool EthernetDevice::can_hang() const { return !is_bond_ && !is_software(driver_); }

EthernetDevice::~EthernetDevice() {
  if (id_ == RTE_MAX_ETHPORTS) return;
  const ControlLock control;
  if (!control.eal_running()) return;
  for (const rte_eth_event_type event : kDeviceEvents) {
    while (rte_eth_dev_callback_unregister(id_, event, &on_event, this) == -EAGAIN) {
      sched_yield();  // The callback is running.
    }
  }
  const EalLog quiet;
  rte_eth_dev_info info;
  const bool known = rte_eth_dev_info_get(id_, &info) == 0;
  stop();
  tear_down([&] {
    rte_eth_dev_close(id_);
    if (known && probed_here_ && info.device != nullptr) rte_dev_remove(info.device);
  });
}

Status EthernetDevice::find() {
  const std::string& device = config_.device;
  const ControlLock control;
  const EalLog said;
  std::vector<std::uint16_t> ports = ports_of(device);
  int result = 0;
  if (ports.empty()) {
    constexpr bool kSaysMember = RTE_VERSION >= RTE_VERSION_NUM(23, 11, 0, 0);
    result = rte_dev_probe(with_member_key(device, kSaysMember ? "member" : "slave").c_str());
    ports = ports_of(device);
    probed_here_ = true;
  }
  if (ports.size() > 1) {
    std::string names;
    for (const std::uint16_t port : ports) {
      char name[RTE_ETH_NAME_MAX_LEN];
      if (rte_eth_dev_get_name_by_port(port, name) != 0) continue;
      names += (names.empty() ? "'" : ", '") + std::string(name) + "'";
    }
    return Error{"device '" + device + "': it has " + std::to_string(ports.size()) + " ports (" +
                 names + "); choose one with a driver argument, such as port=0 for mlx4"};
  }
  if (result < 0 || ports.empty()) {
    if (is_pci_device(device)) {
      return Error{"device '" + device + "': DPDK could not open it (" +
                   (result < 0 ? reason(result) : "no driver created a port for it") +
                   "); 'annulus doctor' checks its driver package, firmware and IOMMU group" +
                   said.quoted()};
    }
    return Error{"device '" + device + "': no such port (" + reason(result) +
                 "); write a PCI address, or a virtual device such as "
                 "net_memif0,role=client,socket=DIR/1.sock,socket-abstract=no or "
                 "net_af_packet0,iface=eth1, with arguments that its driver knows" +
                 said.quoted()};
  }
  id_ = ports.front();
  return {};
}

/// A bond takes its members when it is first configured, and only then knows what they can do.
Status EthernetDevice::attach_members() {
  const ControlLock control;
  const EalLog said;
  for (const std::string& member : bond_members(config_.device)) {
    if (ports_of(member).empty()) rte_dev_probe(member.c_str());
    const std::vector<std::uint16_t> ports = ports_of(member);
    rte_eth_dev_info info;
    if (ports.size() != 1 || rte_eth_dev_info_get(ports.front(), &info) != 0) {
      return Error{"device '" + config_.device + "': its member " + member +
                   " is not a single port of DPDK; 'annulus doctor' checks a card, and a virtual "
                   "member with arguments needs --vdev in 'eal'" +
                   said.quoted()};
    }
    if (!driver_.empty() && driver_ != info.driver_name) {
      return Error{"device '" + config_.device + "': its members have the drivers " + driver_ +
                   " and " + info.driver_name + "; bond ports of one kind"};
    }
    driver_ = info.driver_name;
    member_ports_.push_back(ports.front());
  }
  const rte_eth_conf defaults{};
  const int result = rte_eth_dev_configure(id_, 1, 1, &defaults);
  if (result != 0) return step_error(config_, "adding its members", result, said);
  return {};
}

Status EthernetDevice::configure(rte_mempool* rx_pool) {
  const ControlLock control;
  const EalLog said;
  rte_eth_dev_info info;
  if (int r = rte_eth_dev_info_get(id_, &info); r != 0) {
    return step_error(config_, "reading its capabilities", r, said);
  }
  if (is_bond_) info.driver_name = driver_.c_str();  // The members' driver decides what works.
  if (!understates_mtu(info.driver_name) && config_.mtu > mtu_max(info)) {
    return Error{
        "device '" + config_.device + "': it supports an MTU of " + std::to_string(mtu_max(info)) +
        " at most, but the configuration has mtu = " + std::to_string(config_.mtu) + "; lower mtu"};
  }
  rx_pool_ = rx_pool;
  if (!is_bond_) driver_ = info.driver_name;
  memif_client_ =
      !is_bond_ && driver_ == "net_memif" && device_argument(config_.device, "role") != "server";
  rx_offloads_ =
      info.rx_offload_capa & (RTE_ETH_RX_OFFLOAD_IPV4_CKSUM | RTE_ETH_RX_OFFLOAD_UDP_CKSUM);
  // Some virtual functions get no tagged frames without a filter.
  if (config_.vlan != 0) rx_offloads_ |= info.rx_offload_capa & RTE_ETH_RX_OFFLOAD_VLAN_FILTER;
  // An offload that is enabled but unused can cost a driver its vector path.
  if ((info.tx_offload_capa & kTxChecksums) == kTxChecksums && !checksums_slow_transmit(driver_)) {
    tx_offloads_ |= kTxChecksums;
  }
  // A bond sends LACP frames from a pool of its own through the same queues.
  if (!is_bond_) tx_offloads_ |= info.tx_offload_capa & RTE_ETH_TX_OFFLOAD_MBUF_FAST_FREE;
  has_link_interrupt_ =
      needs_link_interrupt(driver_) && (*info.dev_flags & RTE_ETH_DEV_INTR_LSC) != 0;
  // Only ena knows whether its device wants the sum of the pseudo-header, and it marks frames that
  // must not be fragmented. What other drivers prepare, senders do more cheaply.
  driver_prepares_ = driver_ == "net_ena" && tx_completes_checksums();
  rx_descriptors_ =
      static_cast<std::uint16_t>(std::max(config_.rx_queue_frames, rx_descriptors_min(driver_)));
  tx_descriptors_ = static_cast<std::uint16_t>(config_.tx_queue_frames);
  if (int r = rte_eth_dev_adjust_nb_rx_tx_desc(id_, &rx_descriptors_, &tx_descriptors_); r != 0) {
    return step_error(config_, "sizing its queues", r, said);
  }
  info.reta_size = rss_table_entries(driver_, info.reta_size);
  rx_queues_ = rx_queues_for(info, config_.rx_queues_wanted);
  tx_queues_ = tx_queues_for(info, config_.tx_queues_wanted, rx_queues_);
  if (rx_queues_ > 1) {
    tx_queues_without_steering_ = tx_queues_for(info, config_.tx_queues_wanted, 1);
    steering_entries_ = info.reta_size;
    steering_key_ = steering_key(info.hash_key_size, steering_entries_);
  }
  // A virtual function may grant fewer queues than it reports, or refuse the key.
  Status status = set_up_queues();
  if (!status && rx_queues_ > 1) status = set_up_single_rx_queue();
  if (!status && tx_queues_ > 1) {
    const unsigned refused = std::exchange(tx_queues_, 1);
    status = set_up_queues();
    if (status) warn_of_fewer_queues(config_, "transmit", tx_queues_, refused);
  }
  if (!status) return status;
  rte_ether_addr mac;
  if (int r = rte_eth_macaddr_get(id_, &mac); r != 0) {
    return step_error(config_, "reading its MAC address", r, said);
  }
  std::memcpy(mac_.bytes.data(), mac.addr_bytes, mac_.bytes.size());
  return {};
}

Status EthernetDevice::set_up_queues() {
  const EalLog said;
  rte_eth_conf conf{};
  conf.rxmode.offloads = rx_offloads_;
  conf.txmode.offloads = tx_offloads_;
  conf.intr_conf.lsc = has_link_interrupt_;
  if (!understates_mtu(driver_.c_str())) conf.rxmode.mtu = config_.mtu;
  if (rx_queues_ > 1) {
    conf.rxmode.mq_mode = RTE_ETH_MQ_RX_RSS;
    conf.rx_adv_conf.rss_conf.rss_key = steering_key_.data();
    conf.rx_adv_conf.rss_conf.rss_key_len = static_cast<std::uint8_t>(steering_key_.size());
    conf.rx_adv_conf.rss_conf.rss_hf = RTE_ETH_RSS_NONFRAG_IPV4_UDP;
  }
  if (int r = rte_eth_dev_configure(id_, rx_queues_, tx_queues_, &conf); r != 0) {
    return step_error(config_, "configuring it", r, said);
  }
  // Unlike other drivers, ena does not pass the configured MTU on to its device.
  if (driver_ == "net_ena") {
    if (int r = rte_eth_dev_set_mtu(id_, static_cast<std::uint16_t>(config_.mtu)); r != 0) {
      return step_error(config_, "setting its MTU", r, said);
    }
  }
  if (needs_promiscuous_mode(driver_, RTE_VER_YEAR)) {
    // A virtual function may refuse, but works without it.
    if (const int r = rte_eth_promiscuous_enable(id_); r != 0) {
      std::fprintf(
          stderr,
          "warning: device '%s': it refuses promiscuous mode (%s); if it receives nothing, "
          "give this process CAP_NET_ADMIN\n",
          config_.device.c_str(), reason(r).c_str());
    }
  }
  // With LACP, the bonding driver takes broadcasts for multicasts, and would drop ARP requests.
  if (is_bond_ && device_argument(config_.device, "mode") == "4") {
    if (int r = rte_eth_allmulticast_enable(id_); r != 0) {
      return step_error(config_, "letting broadcasts in", r, said);
    }
  }
  // The descriptors go where the frames are, which is the port's NUMA node if that had memory.
  const auto node = static_cast<unsigned>(std::max(rx_pool_->mz->socket_id, 0));
  for (std::uint16_t queue = 0; queue < rx_queues_; ++queue) {
    const int r =
        rte_eth_rx_queue_setup(id_, queue, rx_descriptors(queue), node, nullptr, rx_pool_);
    if (r != 0) return step_error(config_, "setting up its receive queue", r, said);
  }
  for (std::uint16_t queue = 0; queue < tx_queues_; ++queue) {
    if (int r = rte_eth_tx_queue_setup(id_, queue, tx_descriptors_, node, nullptr); r != 0) {
      return step_error(config_, "setting up its transmit queue", r, said);
    }
  }
  return {};
}

Status EthernetDevice::set_up_single_rx_queue() {
  rx_queues_ = 1;
  tx_queues_ = tx_queues_without_steering_;
  return set_up_queues();
}

std::uint16_t EthernetDevice::rx_descriptors(std::uint16_t queue) const {
  if (queue == 0) return rx_descriptors_;
  return static_cast<std::uint16_t>(further_queue_frames(rx_descriptors_, rx_queues_));
}

/// Several drivers take the table only once they run. Without it the roles still get their frames,
/// because they hand each other what they find in their own queues.
void EthernetDevice::steer_ports() {
  if (rx_queues_ == 1) return;
  const auto table = steering_table(config_.udp_ports, rx_queues_, steering_entries_);
  std::vector<rte_eth_rss_reta_entry64> groups((table.size() - 1) / RTE_ETH_RETA_GROUP_SIZE + 1);
  for (std::size_t i = 0; i < table.size(); ++i) {
    rte_eth_rss_reta_entry64& group = groups[i / RTE_ETH_RETA_GROUP_SIZE];
    group.mask |= std::uint64_t{1} << i % RTE_ETH_RETA_GROUP_SIZE;
    group.reta[i % RTE_ETH_RETA_GROUP_SIZE] = table[i];
  }
  if (const int r = rte_eth_dev_rss_reta_update(id_, groups.data(), steering_entries_); r != 0) {
    std::fprintf(stderr,
                 "warning: device '%s': it does not steer frames to its receive queues (%s), so "
                 "they cost more; set rx_queues = 1\n",
                 config_.device.c_str(), reason(r).c_str());
  }
}

Status EthernetDevice::restore_filters() {
  const EalLog said;
  steer_ports();
  if ((rx_offloads_ & RTE_ETH_RX_OFFLOAD_VLAN_FILTER) != 0) {
    const int r = rte_eth_dev_vlan_filter(id_, config_.vlan, 1);
    if (r != 0) return step_error(config_, "joining its VLAN", r, said);
  }
  return groups_.empty() ? Status{} : set_multicast_filter();
}

Status EthernetDevice::start() {
  constexpr std::chrono::milliseconds kStep{5};
  const auto deadline =
      std::chrono::steady_clock::now() + std::chrono::milliseconds(config_.link_wait_ms);
  const EalLog said;
  for (;; std::this_thread::sleep_for(kStep)) {
    const ControlLock control;
    const bool was_running = running_;
    const int result = was_running ? 0 : try_start();
    if (result == 0 && !was_running) {
      if (Status status = restore_filters(); !status) return status;
      if (config_.expects_rx_queues) {
        warn_of_fewer_queues(config_, "receive", rx_queues_, config_.rx_queues_wanted);
      }
    }
    // Some drivers program the steering only now, and may refuse it.
    if (result != 0 && rx_queues_ > 1 && set_up_single_rx_queue()) continue;
    // A memif client starts only once its peer listens; for all others, one failure is final.
    if (result != 0 && !memif_client_) return step_error(config_, "starting it", result, said);
    const bool is_up = result == 0 && link().is_up;
    if (is_up) connect(true);
    if (is_up && config_.wants_doorbell) hub_.open_doorbell();
    if (is_up || (result == 0 && config_.link_wait_ms == 0)) return {};
    if (std::chrono::steady_clock::now() >= deadline) return link_error(config_);
    if (stop_signal_pending()) {
      return Error{"device '" + config_.device + "': interrupted while waiting for its link"};
    }
  }
}

int EthernetDevice::try_start() {
  const int result = rte_eth_dev_start(id_);
  running_ = result == 0;
  return result;
}

void EthernetDevice::stop() {
  if (!running_.exchange(false)) return;
  hub_.detach();  // It waits for the bursts.
  tear_down([&] { rte_eth_dev_stop(id_); });
}

/// When its peer leaves, memif frees the connection on the interrupt thread without a lock.
/// Stopping or closing the port on another thread at that moment would free it twice.
void EthernetDevice::tear_down(const std::function<void()>& step) const {
  if (config_.device.starts_with("net_memif")) return run_on_interrupt_thread(step);
  step();
}

void EthernetDevice::connect(bool has_link) {
  if (!memif_client_) return;
  if (!has_link) {
    const EalLog quiet;  // nobody listens yet, most of the time
    stop();
    try_start();
  } else {
    hub_.attach(device_argument(config_.device, "socket"), rx_pool_);
  }
}

Status EthernetDevice::reset() {
  const EalLog said;
  stop();
  // A driver that has no reset is only configured and started again.
  if (int r = rte_eth_dev_reset(id_); r != 0 && r != -ENOTSUP) {
    return step_error(config_, "resetting it", r, said);
  }
  if (Status status = set_up_queues(); !status) return status;
  // A virtual function without an assigned address draws a new one, which peers do not know.
  rte_ether_addr mac;
  if (rte_eth_macaddr_get(id_, &mac) == 0 &&
      std::memcmp(mac.addr_bytes, mac_.bytes.data(), mac_.bytes.size()) != 0) {
    std::memcpy(mac.addr_bytes, mac_.bytes.data(), mac_.bytes.size());
    if (int r = rte_eth_dev_default_mac_addr_set(id_, &mac); r != 0) {
      return step_error(config_, "restoring its MAC address", r, said);
    }
  }
  if (int r = try_start(); r != 0) return step_error(config_, "starting it", r, said);
  return restore_filters();
}

EthernetDevice::Link EthernetDevice::link() const {
  rte_eth_link read{};
  const auto is_up = [&read](std::uint16_t port) {
    return rte_eth_link_get_nowait(port, &read) == 0 && read.link_status == RTE_ETH_LINK_UP;
  };
  Link link;
  for (const std::uint16_t member : member_ports_) link.members.push_back(is_up(member));
  link.is_up = is_up(id_);
  if (link.is_up && !is_software(driver_) && read.link_speed != RTE_ETH_SPEED_NUM_UNKNOWN) {
    link.mbps = read.link_speed;
  }
  return link;
}

Status EthernetDevice::admit_multicast(const MacAddress& group) {
  const ControlLock control;
  if (std::find(groups_.begin(), groups_.end(), group) != groups_.end()) return {};
  groups_.push_back(group);
  return set_multicast_filter();
}

Status EthernetDevice::set_multicast_filter() {
  const EalLog said;
  std::vector<rte_ether_addr> addresses(groups_.size());
  for (std::size_t i = 0; i < groups_.size(); ++i) {
    std::memcpy(addresses[i].addr_bytes, groups_[i].bytes.data(), groups_[i].bytes.size());
  }
  int result = rte_eth_dev_set_mc_addr_list(id_, addresses.data(),
                                            static_cast<std::uint32_t>(addresses.size()));
  if (result != 0) result = rte_eth_allmulticast_enable(id_);
  if (result != 0) result = rte_eth_promiscuous_enable(id_);
  // A device without any filter (memif, ring) lets everything in.
  if (result == 0 || result == -ENOTSUP) return {};
  return Error{
      "device '" + config_.device + "': its multicast filter cannot be set (" + reason(result) +
      "); use dissemination = \"fanout\" or \"ring\", which need no multicast" + said.quoted()};
}

std::optional<EthernetDevice::Statistics> EthernetDevice::statistics() const {
  rte_eth_stats stats{};
  if (const int r = rte_eth_stats_get(id_, &stats); r != 0 && r != -ENOTSUP) return std::nullopt;
  Statistics all{
      .drops = {.no_buffer = stats.imissed + stats.rx_nombuf, .tx_errors = stats.oerrors},
      .rx_errors = stats.ierrors,
      .activity = {.arrived = stats.ipackets + stats.imissed,
                   .sent = stats.opackets,
                   .no_buffer = stats.rx_nombuf}};
  for (const QueueUse& queue : rx_use_) {
    all.activity.rx_polls += queue.bursts.get();
    all.activity.rx_frames += queue.frames.get();
  }
  for (const QueueUse& queue : tx_use_) {
    all.activity.tx_offers += queue.bursts.get();
    all.activity.tx_frames += queue.frames.get();
    all.refused += queue.refused.get();
  }
  return all;
}

}  // namespace annulus::dataplane
