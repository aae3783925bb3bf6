// The TCP ports at which a process serves metrics. Processes on one machine usually share a file
// and so the `metrics` setting, and each listens at that port plus its position in the file.
// Processes may also have files of their own with different ports. So a process listens at the
// configured port too, until it finds that another one has the same setting.
#pragma once

#include <chrono>
#include <vector>

#include "dataplane/result.h"
#include "dataplane/transport.h"
#include "dataplane/udp/udp_socket.h"

namespace annulus::tools {

struct MetricsAddress {
  /// `metrics` in [process]. Port 0 turns metrics off.
  dataplane::Endpoint configured;
  /// How many processes of the same machine precede this one in the configuration file.
  std::uint16_t position = 0;
};

/// One thread.
class MetricsPorts {
 public:
  /// May wait two seconds for another process to release a port. If the port stays taken, the next
  /// free one is used, with a warning.
  Status open(const MetricsAddress& address);
  /// Releases or takes the configured port as other processes appear. Call it every second or more
  /// often.
  void refresh();

  /// The address to scrape. Port 0 if metrics are off.
  const dataplane::Endpoint& endpoint() const { return endpoint_; }
  /// Listening sockets, valid until the next refresh().
  std::vector<int> listeners() const;

 private:
  Status listen_at_next_free();
  void use_configured_port();

  dataplane::Endpoint configured_;
  dataplane::Endpoint endpoint_;
  dataplane::Descriptor listener_;             // at endpoint_
  dataplane::Descriptor configured_listener_;  // at configured_, if that is another port
  dataplane::Descriptor claim_;                // tells other processes what our setting is
  bool shared_ = false;                        // another process has had the same setting
  std::chrono::steady_clock::time_point refresh_at_;
};

}  // namespace annulus::tools
