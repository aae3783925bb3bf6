// The thread that makes a port's slow device calls, so that no polling core does: it reads the
// link and the statistics, runs the driver's timers, reconnects memif, and resets the device when
// the driver asks for that or the port hangs. Reading statistics alone takes up to 50 ms on Intel
// virtual functions.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "dataplane/counters.h"
#include "dataplane/dpdk/dpdk.h"
#include "dataplane/dpdk/ethernet_device.h"

namespace annulus::dataplane {

class DeviceMonitor {
 public:
  explicit DeviceMonitor(EthernetDevice& device);
  DeviceMonitor(const DeviceMonitor&) = delete;
  DeviceMonitor& operator=(const DeviceMonitor&) = delete;
  ~DeviceMonitor();

  /// Starts the thread, which starts the configured device, and returns the outcome. A driver's
  /// timers (ena's watchdog) run only on the thread that started the device.
  Status start();

  // Any thread may call the following; they return what the monitor saw last.

  bool link_up() const { return link_up_.load(std::memory_order_relaxed); }
  /// Totals since the start, which a device reset does not clear.
  EthernetDevice::Drops drops() const { return {rx_drops_.get(), tx_errors_.get()}; }
  const Counters<DeviceCounter>& counters() const { return counters_; }

 private:
  using Time = std::chrono::steady_clock::time_point;

  void run();
  // These append what is to be logged to `log_`.
  void check_device(Time now);
  /// Returns whether the device may be controlled.
  bool follow_recovery(Time now);
  void begin_reset(Time now, const std::string& reason);
  void try_reset(Time now);
  void give_up(const std::string& text);
  void watch_link(Time now);
  void watch_members(const std::vector<bool>& links);
  void note(const char* level, const std::string& text);
  void read_statistics(Time now);
  void take_out_of_service();

  Counters<DeviceCounter> counters_;
  EthernetDevice& device_;
  const std::string interface_;  // of the kernel, below AF_PACKET or AF_XDP
  const unsigned interface_index_;
  std::atomic<bool> link_up_{true};  // A hint for senders; publishes no data.
  Counter rx_drops_;
  Counter tx_errors_;

  // Used by the monitor's thread only.
  EthernetDevice::Drops drops_read_;
  HangDetector hangs_;
  std::vector<bool> member_links_;
  std::uint64_t refused_read_ = 0;
  std::uint64_t rx_errors_read_ = 0;
  Time read_statistics_at_;
  std::optional<Time> recovering_since_;
  bool reset_pending_ = false;
  Time reset_at_;
  Time reconnect_at_;
  std::string reset_failure_;
  std::string log_;

  std::mutex mutex_;
  std::condition_variable stop_requested_;
  bool stopping_ = false;  // Guarded by mutex_.
  std::thread thread_;
};

}  // namespace annulus::dataplane
