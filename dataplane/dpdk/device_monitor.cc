#include "dataplane/dpdk/device_monitor.h"

#include <pthread.h>
#include <rte_timer.h>

#include <csignal>
#include <cstdio>
#include <future>

#include "dataplane/dpdk/eal.h"
#include "dataplane/dpdk/host_checks.h"

namespace annulus::dataplane {
namespace {

constexpr std::chrono::milliseconds kLookEvery{100};
constexpr std::chrono::milliseconds kReadDropsEvery{500};
/// Long enough for memif's handshake, which a new attempt would abort.
constexpr std::chrono::milliseconds kReconnectEvery{500};
constexpr std::chrono::milliseconds kRetryResetAfter{1'000};

/// The growth of a device's counter, which starts again from zero when the device is reset.
std::uint64_t growth(std::uint64_t before, std::uint64_t after) {
  return after >= before ? after - before : after;
}

}  // namespace

template <>
const std::array<const char*, static_cast<std::size_t>(DeviceCounter::kCount)>
    CounterNames<DeviceCounter>::names = {"link_losses", "link_recoveries", "resets",
                                          "reset_failures"};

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
  thread_ = std::thread([this, promise = std::move(started)]() mutable {
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, nullptr);
    pthread_setname_np(pthread_self(), "dpdk-monitor");
    register_dpdk_thread();
    const Status status = device_.start();
    promise.set_value(status);
    if (status) run();
  });
  return outcome.get();
}

void DeviceMonitor::run() {
  Time read_drops_at;
  std::unique_lock lock(mutex_);
  while (!stop_requested_.wait_for(lock, kLookEvery, [this] { return stopping_; })) {
    lock.unlock();
    {
      const ControlLock control;
      if (!control.eal_running()) return;
      const Time now = std::chrono::steady_clock::now();
      if (rte_lcore_id() != LCORE_ID_ANY) rte_timer_manage();
      reset_if_requested(now);
      if (!reset_pending_) watch_link(now);
      if (!reset_pending_ && now >= read_drops_at) {
        read_drops();
        read_drops_at = now + kReadDropsEvery;
      }
    }
    // Written without the lock, because the log's reader may be slow.
    if (!log_.empty()) std::fputs(std::exchange(log_, {}).c_str(), stderr);
    lock.lock();
  }
}

void DeviceMonitor::reset_if_requested(Time now) {
  if (device_.take_reset_request() && !reset_pending_) {
    reset_pending_ = true;
    reset_at_ = now;
    link_up_.store(false, std::memory_order_relaxed);
    counters_[DeviceCounter::kResets].add();
    note("warning: ", "the driver requested a reset; no frames pass until it has finished");
  }
  if (!reset_pending_ || now < reset_at_) return;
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
  const bool up = device_.link_up();
  if (up != link_up()) {
    link_up_.store(up, std::memory_order_relaxed);
    counters_[up ? DeviceCounter::kLinkRecoveries : DeviceCounter::kLinkLosses].add();
    if (up) {
      note("", "the link is up");
    } else {
      note("warning: ", "the link is down; check the cable and the switch port, or the hub");
    }
  }
  if (up || now < reconnect_at_) return;
  device_.reconnect();
  reconnect_at_ = now + kReconnectEvery;
}

void DeviceMonitor::note(const char* level, const std::string& text) {
  log_.append(level).append("device '" + device_name(device_.name()) + "': " + text + "\n");
}

void DeviceMonitor::read_drops() {
  const std::optional<EthernetDevice::Drops> drops = device_.drops();
  if (!drops) return;
  rx_drops_.add(growth(drops_read_.no_buffer, drops->no_buffer));
  tx_errors_.add(growth(drops_read_.tx_errors, drops->tx_errors));
  drops_read_ = *drops;
}

}  // namespace annulus::dataplane
