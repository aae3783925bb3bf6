// The commands and logins that one proxy has refused, for ACL LOG. All of its threads share it.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <mutex>
#include <string>

#include "dataplane/clock.h"
#include "proxy/protocol/resp/resp_writer.h"

namespace annulus::proxy {

class AclLog {
 public:
  static constexpr std::int64_t kEntriesMax = 100'000;

  struct Entry {
    std::string_view reason;   // "command", "key", "channel" or "auth"
    std::string_view context;  // "toplevel", "multi" or "lua"
    std::string object;
    std::string user;
    std::string client;  // its line in CLIENT LIST
    Nanos at = 0;
    std::uint64_t count = 1;
    std::int64_t id = 0;
    std::int64_t created_unix_ms = 0;
    std::int64_t updated_unix_ms = 0;
  };

  /// It takes the place of a recent entry for the same refusal, and adds that one's count.
  void add(Entry entry, std::size_t entries_max);
  /// Writes the newest entries first.
  void write(std::size_t entries_max, Nanos now, RespWriter& writer) const;
  void clear();
  /// Counts the refusals for one reason, including those whose entries are gone.
  std::uint64_t total(std::string_view reason) const;
  void reset_totals();

 private:
  mutable std::mutex mutex_;
  std::deque<Entry> entries_;  // newest first
  std::map<std::string_view, std::uint64_t> totals_;
  std::int64_t id_next_ = 0;
};

}  // namespace annulus::proxy
