#include "dataplane/dpdk/device_monitor.h"

#include <net/if.h>
#include <rte_timer.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <future>

#include "dataplane/dpdk/eal.h"
#include "dataplane/dpdk/host_checks.h"
#include "dataplane/threads.h"
#include "dataplane/udp/udp_socket.h"

namespace annulus::dataplane {
namespace {

constexpr std::chrono::milliseconds kLookEvery{100};
constexpr std::chrono::milliseconds kReadStatisticsEvery{500};
/// Long enough for memif's handshake, which a new attempt would abort.
constexpr std::chrono::milliseconds kReconnectEvery{500};
constexpr std::chrono::milliseconds kRetryResetAfter{1'000};
/// bnxt waits some seconds for its firmware.
constexpr std::chrono::seconds kRecoveryTakesMax{60};

/// The growth of a device's counter, which starts again from zero when the device is reset.
std::uint64_t growth(std::uint64_t before, std::uint64_t after) {
  return after >= before ? after - before : after;
}

/// A port stays bound to a deleted interface, even if another one takes its name.
bool interface_is_deleted(unsigned index) {
  char name[IF_NAMESIZE];
  return if_indextoname(index, name) == nullptr && errno == ENXIO;
}

}  // namespace

DeviceMonitor::DeviceMonitor(EthernetDevice& device)
    : device_(device),
      interface_(kernel_interface_of(device.name())),
      interface_index_(interface_.empty() ? 0 : if_nametoindex(interface_.c_str())) {}

DeviceMonitor::~DeviceMonitor() {
  if (!thread_.joinable()) return;
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  stop_requested_.notify_one();
  thread_.join();
}

Status DeviceMonitor::start() {
  std::promise<Status> started;
  std::future<Status> outcome = started.get_future();
  const auto body = [this, promise = std::make_shared<std::promise<Status>>(std::move(started))] {
    register_control_thread();
    const Status status = device_.start();
    promise->set_value(status);
    if (status) run();
  };
  const Status running = start_background_thread(thread_, "dpdk-monitor",
                                                 "to watch device '" + device_.name() + "'", body);
  return running ? outcome.get() : running;
}

void DeviceMonitor::run() {
  std::unique_lock lock(mutex_);
  while (!stop_requested_.wait_for(lock, kLookEvery, [this] { return stopping_; })) {
    lock.unlock();
    {
      const ControlLock control;
      if (!control.eal_running()) return;
      if (rte_lcore_id() != LCORE_ID_ANY) rte_timer_manage();
      check_device(std::chrono::steady_clock::now());
    }
    // Written without the lock, because the log's reader may be slow.
    if (!log_.empty()) std::fputs(std::exchange(log_, {}).c_str(), stderr);
    lock.lock();
  }
}

void DeviceMonitor::check_device(Time now) {
  if (!follow_recovery(now)) return;
  if (interface_index_ != 0 && interface_is_deleted(interface_index_)) {
    return give_up("its interface " + interface_ +
                   " has been deleted; create it again, and restart this process");
  }
  if (device_.take_reset_request() && !reset_pending_)
    begin_reset(now, "the driver requested a reset");
  if (reset_pending_ && now >= reset_at_) try_reset(now);
  if (reset_pending_) return;
  counters_[DeviceCounter::kOutOfService].set(0);
  watch_link(now);
  if (now >= read_statistics_at_) read_statistics(now);
}

void DeviceMonitor::take_out_of_service() {
  link_up_.store(false, std::memory_order_relaxed);
  counters_[DeviceCounter::kOutOfService].set(1);
  hangs_ = {};
}

bool DeviceMonitor::follow_recovery(Time now) {
  using Recovery = EthernetDevice::Recovery;
  if (counters_[DeviceCounter::kFailed].get() != 0) return false;
  const Recovery recovery = device_.take_recovery();
  if (recovery == Recovery::kNone) return true;
  if (!recovering_since_) {
    recovering_since_ = now;
    take_out_of_service();
    note("warning: ",
         "the driver is recovering from a fault of the card; no frames pass until it has finished");
  }
  if (recovery == Recovery::kSucceeded) {
    recovering_since_.reset();
    note("", "the driver has recovered");
    if (const Status restored = device_.restore_filters(); !restored) {
      log_ += "warning: " + restored.error().message + "\n";
    }
    return true;
  }
  if (recovery == Recovery::kFailed || now - *recovering_since_ > kRecoveryTakesMax) {
    give_up(
        "the driver could not recover the card; restart this process, and if that does not help, "
        "the machine");
  }
  return false;
}

void DeviceMonitor::give_up(const std::string& text) {
  take_out_of_service();
  counters_[DeviceCounter::kFailed].set(1);
  note("error: ", text);
}

void DeviceMonitor::begin_reset(Time now, const std::string& reason) {
  reset_pending_ = true;
  reset_at_ = now;
  take_out_of_service();
  counters_[DeviceCounter::kResets].add();
  note("warning: ", reason + "; no frames pass until it has finished");
}

void DeviceMonitor::try_reset(Time now) {
  const Status status = device_.reset();
  if (status) {
    reset_pending_ = false;
    reset_failure_.clear();
    return note("", "the reset is done");
  }
  counters_[DeviceCounter::kResetFailures].add();
  reset_at_ = now + kRetryResetAfter;
  if (status.error().message == reset_failure_) return;
  reset_failure_ = status.error().message;
  log_ += "warning: " + reset_failure_ + "; trying again every second\n";
}

void DeviceMonitor::watch_link(Time now) {
  const EthernetDevice::Link link = device_.link();
  watch_members(link.members);
  // The drivers above a kernel's interface always report a link.
  const bool up = link.is_up && (interface_.empty() || interface_has_link(interface_));
  counters_[DeviceCounter::kLinkMbps].set(link.mbps);
  if (up != link_up()) {
    link_up_.store(up, std::memory_order_relaxed);
    counters_[up ? DeviceCounter::kLinkRecoveries : DeviceCounter::kLinkLosses].add();
    if (up) {
      note("", "the link is up");
    } else if (!interface_.empty()) {
      note("warning: ", "the link is down; check 'ip link show " + interface_ +
                            "', the cable and the switch port");
    } else {
      note("warning: ", "the link is down; check the cable and the switch port, or the hub");
    }
  }
  if (up) return device_.connect(true);
  if (now < reconnect_at_) return;
  device_.connect(false);
  reconnect_at_ = now + kReconnectEvery;
}

/// A bond has a link while any member has one, so nothing else shows that it has lost its reserve.
void DeviceMonitor::watch_members(const std::vector<bool>& links) {
  member_links_.resize(links.size(), true);
  for (std::size_t i = 0; i < links.size(); ++i) {
    if (links[i] == member_links_[i]) continue;
    const std::string link = "the link of its member " + bond_members(device_.name())[i];
    if (links[i]) {
      note("", link + " is up");
    } else {
      note("warning: ", link + " is down; check the cable and the switch port");
    }
  }
  member_links_ = links;
  counters_[DeviceCounter::kMembersDown].set(
      static_cast<std::uint64_t>(std::count(links.begin(), links.end(), false)));
}

void DeviceMonitor::note(const char* level, const std::string& text) {
  log_.append(level).append("device '" + device_name(device_.name()) + "': " + text + "\n");
}

void DeviceMonitor::read_statistics(Time now) {
  read_statistics_at_ = now + kReadStatisticsEvery;
  std::optional<PortActivity> activity;
  if (const std::optional<EthernetDevice::Statistics> read = device_.statistics()) {
    rx_drops_.add(growth(drops_read_.no_buffer, read->drops.no_buffer));
    tx_errors_.add(growth(drops_read_.tx_errors, read->drops.tx_errors) + read->refused -
                   refused_read_);
    counters_[DeviceCounter::kRxErrors].add(growth(rx_errors_read_, read->rx_errors));
    rx_errors_read_ = read->rx_errors;
    drops_read_ = read->drops;
    refused_read_ = read->refused;
    activity = read->activity;
  }
  const char* const symptom = device_.can_hang() ? hangs_.check(activity, link_up()) : nullptr;
  if (symptom == nullptr) return;
  counters_[DeviceCounter::kHangs].add();
  begin_reset(now,
              std::string("the port has stopped working (") + symptom + "), so it gets a reset");
}

}  // namespace annulus::dataplane
