#include "tools/cli/follow/expiry_release.h"

#include "tools/cli/follow/comparison.h"
#include "tools/cli/follow/held_expiry.h"

namespace annulus::tools {
namespace {

/// It does nothing if the stream has expired since the snapshot.
constexpr std::string_view kSetGroupScript =
    "if redis.call('EXISTS', KEYS[1]) == 1 then "
    "redis.call('XGROUP', 'SETID', KEYS[1], ARGV[1], ARGV[2], 'ENTRIESREAD', ARGV[3]) end";

/// Adds a step for each consumer group of a key.
class GroupCounts final : public rdb::ValueSink {
 public:
  using StreamId = statemachine::kv::redis::StreamId;

  GroupCounts(const rdb::FileKey& key, CommandBatch& batch) : key_(key), batch_(batch) {}

  Status on_element(std::string_view) override { return {}; }
  Status on_field(std::string_view, std::string_view) override { return {}; }
  Status on_member(std::string_view, double) override { return {}; }
  Status on_entry(StreamId, std::span<const std::string_view>) override { return {}; }
  Status on_counters(const rdb::Counters&) override { return {}; }
  Status on_group(const rdb::Group& group) override {
    batch_.select(key_.database);
    batch_.add({"EVAL", kSetGroupScript, "1", key_.name, group.name,
                statemachine::kv::redis::StreamIdText(group.last_delivered).view(),
                std::to_string(static_cast<std::int64_t>(group.entries_read))});
    batch_.end_step();
    return {};
  }

 private:
  const rdb::FileKey& key_;
  CommandBatch& batch_;
};

Status add_expiry(std::uint64_t database, std::string_view name, std::int64_t time_ms,
                  CommandBatch& batch, FencedWriter& writer) {
  batch.select(database);
  batch.add({"PEXPIREAT", name, std::to_string(time_ms)});
  batch.end_step();
  return batch.is_full() ? writer.write(batch, Bookmark::Phase::kCuttingOver) : Status();
}

}  // namespace

Status release_expiry(const RdbFile& snapshot, FencedWriter& writer) {
  rdb::Input input = snapshot.input();
  rdb::FileReader reader(input);
  CommandBatch batch;
  while (const rdb::FileKey* const key = reader.next()) {
    GroupCounts groups(*key, batch);
    reader.read(groups);
    if (!key->expiry_ms) continue;
    Status added = add_expiry(key->database, key->name, *key->expiry_ms, batch, writer);
    if (!added) return added;
  }
  const Status read = reader.status();
  return read ? writer.write(batch, Bookmark::Phase::kCuttingOver) : read;
}

Status release_expiry(FencedWriter& writer) {
  Result<RedisPort> port = writer.open_port();
  if (!port) return port.error();
  CommandBatch batch;
  const auto release = [&](std::uint64_t database, std::span<const std::string> names) -> Status {
    for (const std::string& name : names) port->queue({"PEXPIRETIME", name});
    if (Status sent = port->flush(); !sent) return sent;
    for (const std::string& name : names) {
      const Result<FlatReply> reply = port->receive();
      if (!reply) return reply.error();
      if (!reply->error.empty()) return Error{port->address() + ": " + reply->error};
      const auto time_ms = static_cast<std::int64_t>(reply->number(0));
      if (time_ms < kExpiryHoldMs) continue;
      Status added = add_expiry(database, name, time_ms - kExpiryHoldMs, batch, writer);
      if (!added) return added;
    }
    return {};
  };
  const Status scanned = scan_cluster(*port, release);
  return scanned ? writer.write(batch, Bookmark::Phase::kCuttingOver) : scanned;
}

}  // namespace annulus::tools
