#include "proxy/state/slow_log.h"

#include <algorithm>
#include <string>

#include "proxy/protocol/resp/resp_parser.h"

namespace annulus::proxy {
namespace {

/// Writes the name and the first argument, and describes what is missing in Redis's words.
void write_traced_arguments(const CommandTrace& trace, RespWriter& writer) {
  const std::string_view name = trace.command->name;
  std::vector<std::string> words{std::string(name.substr(0, name.find('|')))};
  if (trace.argument_count > 1) {
    const std::size_t kept = std::min<std::size_t>(trace.first_bytes, CommandTrace::kKeptBytesMax);
    std::string first(trace.first, kept);
    if (kept < trace.first_bytes) {
      first += "... (" + std::to_string(trace.first_bytes - kept) + " more bytes)";
    }
    words.push_back(trace.command->id == CommandId::kAuth ? "(redacted)" : first);
  }
  if (trace.argument_count > 2) {
    words.push_back("... (" + std::to_string(trace.argument_count - 2) + " more arguments)");
  }
  writer.array(words.size());
  for (const std::string& word : words) writer.bulk(word);
}

}  // namespace

void SlowLog::configure(std::int64_t threshold_us, std::size_t entries_max) {
  const bool off = threshold_us < 0 || threshold_us > kNever / kMicrosecond || entries_max == 0;
  threshold_ = off ? kNever : threshold_us * kMicrosecond;
  entries_max_ = entries_max;
  std::rotate(entries_.begin(), entries_.begin() + static_cast<std::ptrdiff_t>(oldest_),
              entries_.end());
  oldest_ = 0;
  if (entries_.size() > entries_max) {
    entries_.erase(entries_.begin(), entries_.end() - static_cast<std::ptrdiff_t>(entries_max));
  }
  entries_.reserve(entries_max);
}

void SlowLog::add(std::int64_t id, const CommandTrace& trace, Nanos waited,
                  const dataplane::SocketAddress& peer, std::string_view client_name,
                  std::int64_t unix_seconds) {
  const bool full = entries_.size() == entries_max_;
  Entry& entry = full ? entries_[oldest_] : entries_.emplace_back();
  if (full && ++oldest_ == entries_max_) oldest_ = 0;
  entry.trace = trace;
  entry.id = id;
  entry.unix_seconds = unix_seconds;
  entry.waited = waited;
  entry.peer = peer;
  entry.client_name = client_name;
}

void SlowLog::get(std::span<const SlowLog* const> logs, std::int64_t id_first,
                  std::span<const std::string_view> arguments, RespWriter& writer) {
  if (arguments.size() > 3) {
    return writer.error("ERR unknown subcommand or wrong number of arguments for '" +
                        std::string(arguments[1]) + "'. Try SLOWLOG HELP.");
  }
  std::int64_t asked = 10;
  if (arguments.size() == 3 && (!parse_integer(arguments[2], asked) || asked < -1)) {
    return writer.error("ERR count should be greater than or equal to -1");
  }
  std::vector<const Entry*> entries;
  for (const SlowLog* log : logs) {
    for (const Entry& entry : log->entries_) {
      if (entry.id >= id_first) entries.push_back(&entry);
    }
  }
  const std::size_t count = std::min(entries.size(), static_cast<std::size_t>(asked));  // -1 is all
  std::ranges::partial_sort(entries, entries.begin() + static_cast<std::ptrdiff_t>(count),
                            std::greater(), &Entry::id);
  writer.array(count);
  for (std::size_t age = 0; age < count; ++age) {
    const Entry& entry = *entries[age];
    writer.array(6);
    writer.integer(entry.id);
    writer.integer(entry.unix_seconds);
    writer.integer(entry.waited / kMicrosecond);
    write_traced_arguments(entry.trace, writer);
    writer.bulk(entry.peer.text());
    writer.bulk(entry.client_name);
  }
}

}  // namespace annulus::proxy
