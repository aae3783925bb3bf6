// The latest commands of one thread that waited long for the cluster, and SLOWLOG GET.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "dataplane/hosts/socket_address.h"
#include "proxy/protocol/resp/resp_writer.h"
#include "proxy/state/command_trace.h"

namespace annulus::proxy {

class SlowLog {
 public:
  static constexpr std::int64_t kEntriesMax = 100'000;

  /// A negative threshold turns the log off. If there are too many entries, the oldest are dropped.
  void configure(std::int64_t threshold_us, std::size_t entries_max);

  bool wants(Nanos waited) const { return waited >= threshold_; }
  void add(std::int64_t id, const CommandTrace& trace, Nanos waited,
           const dataplane::SocketAddress& peer, std::string_view client_name,
           std::int64_t unix_seconds);

  /// Answers SLOWLOG GET with the entries of all `logs` whose ids are at least `id_first`.
  static void get(std::span<const SlowLog* const> logs, std::int64_t id_first,
                  std::span<const std::string_view> arguments, RespWriter& writer);

 private:
  struct Entry {
    CommandTrace trace;
    std::int64_t id = 0;
    std::int64_t unix_seconds = 0;
    Nanos waited = 0;
    dataplane::SocketAddress peer{};
    std::string client_name;
  };

  Nanos threshold_ = kNever;
  std::size_t entries_max_ = 0;
  // A ring whose entries are reused, because every command is slow when the proxy is busiest.
  std::vector<Entry> entries_;
  std::size_t oldest_ = 0;
};

}  // namespace annulus::proxy
