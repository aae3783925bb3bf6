#include "tools/cli/follow/expiry_release.h"

#include <vector>

#include "tools/cli/follow/comparison.h"
#include "tools/cli/follow/held_expiry.h"

namespace annulus::tools {
namespace {

/// It does nothing if the stream has expired since the snapshot.
constexpr std::string_view kSetGroupScript =
    "if redis.call('EXISTS', KEYS[1]) == 1 then "
    "redis.call('XGROUP', 'SETID', KEYS[1], ARGV[1], ARGV[2], 'ENTRIESREAD', ARGV[3]) end";

Status end_release_step(CommandBatch& batch, FencedWriter& writer) {
  batch.end_step();
  return batch.is_full() ? writer.write(batch, Bookmark::Phase::kCuttingOver) : Status();
}

/// Adds a step for each expiring field and each consumer group of a key.
class ValueRelease final : public rdb::IgnoringSink {
 public:
  /// The times of the value are late by `delay_ms`, unless they were released already.
  ValueRelease(const rdb::FileKey& key, std::int64_t delay_ms, CommandBatch& batch,
               FencedWriter& writer)
      : key_(key), delay_ms_(delay_ms), batch_(batch), writer_(writer) {}

  Status on_field(std::string_view field, std::string_view /*value*/,
                  std::int64_t expiry_ms) override {
    if (expiry_ms == rdb::kPersistentField || expiry_ms < delay_ms_) return {};
    batch_.select(key_.database);
    batch_.add(
        {"HPEXPIREAT", key_.name, std::to_string(expiry_ms - delay_ms_), "FIELDS", "1", field});
    return end_release_step(batch_, writer_);
  }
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
  std::int64_t delay_ms_;
  CommandBatch& batch_;
  FencedWriter& writer_;
};

Status add_expiry(std::uint64_t database, std::string_view name, std::int64_t time_ms,
                  CommandBatch& batch, FencedWriter& writer) {
  batch.select(database);
  batch.add({"PEXPIREAT", name, std::to_string(time_ms)});
  return end_release_step(batch, writer);
}

/// Releases the fields of the hashes with these names in the selected database.
Status release_fields(RedisPort& port, std::uint64_t database,
                      const std::vector<std::string>& hashes, CommandBatch& batch,
                      FencedWriter& writer) {
  constexpr std::size_t kPiecesPerRound = 128;
  struct Piece {
    rdb::FileKey key;
    std::string cursor;
    FlatReply reply;
  };
  std::vector<Piece> pieces;
  for (auto next = hashes.begin(); next != hashes.end() || !pieces.empty();) {
    for (; next != hashes.end() && pieces.size() < kPiecesPerRound; ++next) {
      pieces.push_back({{.database = database, .name = *next}, "0", {}});
    }
    for (const Piece& piece : pieces) port.queue({"DUMP.PIECE", piece.key.name, piece.cursor});
    if (Status sent = port.flush(); !sent) return sent;
    for (Piece& piece : pieces) {
      Result<FlatReply> reply = port.receive();
      if (!reply) return reply.error();
      if (!reply->error.empty()) return Error{piece.key.description() + ": " + reply->error};
      piece.reply = std::move(*reply);
    }
    for (Piece& piece : pieces) {
      const std::vector<std::string>& values = piece.reply.values;
      piece.cursor = "0";
      if (values.size() != 3 || !rdb::Payload(values[2]).has_field_times()) continue;
      ValueRelease release(piece.key, kExpiryHoldMs, batch, writer);
      if (Status read = rdb::Payload(values[2]).read(release); !read) return read;
      piece.cursor = values[0];
    }
    std::erase_if(pieces, [](const Piece& piece) { return piece.cursor == "0"; });
  }
  return {};
}

}  // namespace

Status release_expiry(const RdbFile& snapshot, FencedWriter& writer) {
  rdb::Input input = snapshot.input();
  rdb::FileReader reader(input);
  CommandBatch batch;
  while (const rdb::FileKey* const key = reader.next()) {
    ValueRelease release(*key, 0, batch, writer);
    reader.read(release);
    if (!key->expiry_ms || !input.ok()) continue;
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
    for (const std::string& name : names) {
      port->queue({"TYPE", name});
      port->queue({"PEXPIRETIME", name});
    }
    if (Status sent = port->flush(); !sent) return sent;
    std::vector<std::string> hashes;
    for (const std::string& name : names) {
      Result<FlatReply> reply = port->receive();
      if (reply && reply->values.size() == 1) {
        if (reply->values[0] == "hash") hashes.push_back(name);
        reply = port->receive();
      }
      if (!reply) return reply.error();
      if (!reply->error.empty()) return Error{port->address() + ": " + reply->error};
      const auto time_ms = static_cast<std::int64_t>(reply->number(0));
      if (time_ms < kExpiryHoldMs) continue;
      Status added = add_expiry(database, name, time_ms - kExpiryHoldMs, batch, writer);
      if (!added) return added;
    }
    return release_fields(*port, database, hashes, batch, writer);
  };
  const Status scanned = scan_cluster(*port, release);
  return scanned ? writer.write(batch, Bookmark::Phase::kCuttingOver) : scanned;
}

}  // namespace annulus::tools
