// Counts datagrams that cannot be verified. Where a wrong setup is the likely cause, it tells both
// their source and the local roles with a Notice, once a second for a few sources.
#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "dataplane/auth/auth_counters.h"
#include "dataplane/auth/envelope.h"

namespace annulus::dataplane::auth {

class Refusals {
 public:
  static constexpr std::uint32_t kSourcesMax = 16;

  /// Notices for the roles are appended to `reports`. The references must outlive this object.
  Refusals(Transport& device, std::uint64_t cluster, std::vector<RxFrame>& reports,
           AuthCounters& counters)
      : device_(device), cluster_(cluster), reports_(reports), counters_(counters) {}

  /// Takes a datagram that parse_envelope() has refused.
  void on_no_envelope(const RxFrame& datagram, Nanos now);
  /// Takes a datagram that is at least as long as an Envelope.
  void on_mismatch(const RxFrame& datagram, Mismatch mismatch, std::uint16_t detail, Nanos now);

 private:
  struct Source {
    Endpoint endpoint;
    Nanos quiet_until = INT64_MIN;
  };

  bool is_due(const Endpoint& source, Nanos now);
  void report(const Endpoint& source, const Notice& notice);

  Transport& device_;
  const std::uint64_t cluster_;
  std::vector<RxFrame>& reports_;
  AuthCounters& counters_;
  BufferPool buffers_{kSourcesMax, sizeof(Notice)};
  std::array<Source, kSourcesMax> sources_;
};

}  // namespace annulus::dataplane::auth
