// The demo's load while a server fails. Each client appends ascending numbers to its own list, one
// at a time, and moves to the next server if its connection breaks. It never repeats a write, so
// the lists must end up with every acknowledged number, and with no number twice.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "node/server/process/signals.h"
#include "tools/cli/demo/redis_link.h"
#include "tools/cli/process/stopwatch.h"

namespace annulus::tools {

struct WriteCounts {
  std::uint64_t acknowledged = 0;
  std::uint64_t lost = 0;
  std::uint64_t duplicated = 0;
};

class FailoverLoad {
 public:
  static constexpr std::uint32_t kClients = 12;

  /// The clients take the ports of 127.0.0.1 in turn.
  explicit FailoverLoad(std::vector<std::uint16_t> ports);

  /// Writes for `seconds`, and then until every client has had a write of this call acknowledged.
  /// Returns the longest time between two acknowledgements of one client, in seconds. Writes stay
  /// in flight between calls.
  Result<double> run(double seconds, const StopSignals& signals);
  /// Reads the lists back, and compares them with what was acknowledged.
  Result<WriteCounts> verify() const;

 private:
  struct Writer {
    std::string key;
    std::size_t server = 0;
    std::optional<RedisLink> link;
    std::vector<bool> acknowledged;  // By number. With a link, the last write is in flight.
    Stopwatch since_acknowledged;
    std::size_t first_of_run = 0;
    bool has_progressed = false;  // A write from `first_of_run` on has been acknowledged.
  };

  void send_next(Writer& writer);
  void receive(Writer& writer);
  void change_server(Writer& writer, const Error& reason);

  const std::vector<std::uint16_t> ports_;
  std::vector<Writer> writers_;
  double pause_seconds_ = 0;
  std::string last_error_ = "none";
};

}  // namespace annulus::tools
