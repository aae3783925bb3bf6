#include "tools/cli/follow/write_watch.h"

#include <utility>

namespace annulus::tools {
namespace {

constexpr std::chrono::seconds kStreamWaitMax{30};

}  // namespace

WriteWatch::WriteWatch(const SourceOptions& source, SourceConnection connection, RdbFile spool)
    : offset_(connection.start().offset),
      translator_(offset_, 0),
      receiver_(source, std::move(connection), std::move(spool)) {}

Result<bool> WriteWatch::has_writes_before(std::uint64_t offset) {
  while (offset_ < offset && translator_.updates() == 0) {
    const Result<bool> has_read = read_more(kStreamWaitMax);
    if (!has_read) return has_read.error();
    if (!*has_read) return Error{"the source has stopped sending its stream; see its log"};
  }
  return translator_.updates() != 0;
}

Result<bool> WriteWatch::read_more(StreamReceiver::Clock::duration timeout) {
  const Result<std::string> bytes = receiver_.take(CommandBatch::kUsualBytes, timeout);
  if (!bytes) return bytes.error();
  if (Status fed = translator_.feed(*bytes); !fed) return fed.error();
  translator_.batch().drop_steps();
  offset_ += bytes->size();
  return !bytes->empty();
}

}  // namespace annulus::tools
