// Adds up the reports of the native clients (trace_messages.h). Every replica hears all of them.
// The learner's core writes it, and the registry's readers count the clients.
#pragma once

#include <string>
#include <vector>

#include "consensus/wire/port.h"
#include "consensus/wire/trace_messages.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

/// The stage of its gauges, and the name of its histogram.
constexpr const char* kNativeStage = "native";
constexpr const char* kNativeLatency = "native_client_ns";

class NativeClients {
 public:
  /// A client counts for so long after its last report.
  static constexpr Nanos kActiveFor = 5 * kSecond;

  void on_report(const Received& in, Nanos now);

  // Any thread may call these.
  std::uint64_t count(Nanos now) const;
  std::uint64_t commands_per_second(Nanos now) const;
  std::uint64_t timeouts() const { return timeouts_.get(); }
  const dataplane::Histogram& latency() const { return latency_; }
  void add_counters(dataplane::Registry& registry, const std::string& node) const;

 private:
  struct Client {
    std::uint64_t epoch = 0;
    std::uint64_t timeouts = 0;
    dataplane::Counter active_until;
    dataplane::Counter commands_per_second;
  };

  std::vector<Client> clients_ = std::vector<Client>(4'096);  // a hash table
  dataplane::Counter commands_;
  dataplane::Counter timeouts_;
  dataplane::Histogram latency_;
};

}  // namespace annulus::consensus
