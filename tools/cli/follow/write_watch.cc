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
    const Result<std::string> bytes = receiver_.take(CommandBatch::kUsualBytes, kStreamWaitMax);
    if (!bytes) return bytes.error();
    if (bytes->empty()) return Error{"the source has stopped sending its stream; see its log"};
    if (Status fed = translator_.feed(*bytes); !fed) return fed.error();
    translator_.batch().drop_steps();
    offset_ += bytes->size();
  }
  return translator_.updates() != 0;
}

}  // namespace annulus::tools
