#include "tools/cli/follow/snapshot_loader.h"

#include <cstdlib>

#include "services/kv/kv_key_space.h"
#include "tools/cli/follow/held_expiry.h"

namespace annulus::tools {
namespace {

Status add_piece(const rdb::FileKey& key, const std::string& payload, bool is_first,
                 CommandBatch& batch) {
  if (key.expiry_ms >= kExpiryHoldMs) {
    return Error{key.description() + " does not expire within 300,000 years; PERSIST it"};
  }
  if (key.database == 0 && key.name.starts_with(kBookmarkKey)) {
    return Error{"the source has the " + key.description() + ", which is reserved; delete it"};
  }
  batch.select(key.database);
  if (is_first) {
    const std::int64_t expiry = key.expiry_ms ? held_expiry(*key.expiry_ms) : 0;
    batch.add({"RESTORE", key.name, std::to_string(expiry), payload, "REPLACE", "ABSTTL"});
  } else {
    batch.add({"RESTORE.PIECE", key.name, payload});
  }
  return {};
}

}  // namespace

Status SnapshotLoader::check() {
  Result<FileSummary> summary = pieces_.check([this](auto name, auto value) {
    // A source that is a replica itself passes on a stream that does not begin with SELECT.
    if (name == "repl-stream-db") {
      const std::uint64_t database = std::strtoull(std::string(value).c_str(), nullptr, 10);
      stream_database_ = database < statemachine::kv::kDatabases ? database : 0;
    }
    return Status();
  });
  if (!summary) return Error{"the source's snapshot: " + summary.error().message};
  summary_ = std::move(*summary);
  if (summary_.unsupported_keys.empty()) return {};
  return Error{"the source's snapshot: " + summary_.unsupported_text() +
               "Change or delete these on the source, and run this command again."};
}

Status SnapshotLoader::load(FencedWriter& writer, const StreamPosition& start,
                            const std::function<bool()>& is_wanted) {
  CommandBatch batch;
  batch.add_flush_of_all_databases();
  batch.add({"FUNCTION", "FLUSH"});
  batch.end_step();
  for (const std::string& code : summary_.libraries) {
    batch.add({"FUNCTION", "LOAD", code});
    batch.end_step();
  }
  const auto write = [&] {
    return writer.write(batch, Bookmark::Phase::kLoading, start.replication_id);
  };
  Status loaded = write();
  if (!loaded) return loaded;
  loaded = pieces_.read(
      "loading",
      [&](const rdb::FileKey& key, const std::string& payload, bool is_first, bool) -> Status {
        if (Status added = add_piece(key, payload, is_first, batch); !added) return added;
        batch.end_step();
        if (!batch.is_full()) return {};
        return is_wanted() ? write() : Error{"the snapshot is out of date"};
      });
  if (loaded) loaded = write();
  if (!loaded) return loaded;
  batch.select(stream_database_);
  batch.end_step(start.offset);
  loaded = writer.write(batch, Bookmark::Phase::kFollowing, start.replication_id);
  if (!loaded) return loaded;
  for (const std::string& type : summary_.skipped_module_data) {
    say("Skipped a module's own data of the type " + type + ", which is not the value of any key.");
  }
  say("Loaded " + keys_text(summary_.keys) + " and " + libraries_text(summary_.libraries.size()) +
      ".");
  return {};
}

Status SnapshotLoader::replace(FencedWriter& writer, const KeyNames& keys) {
  Result<RedisPort> port = writer.open_port();
  if (!port) return port.error();
  // The source may have deleted a key since its snapshot.
  KeyNames present;
  for (const auto& [database, name] : keys) {
    if (Status selected = port->select(database); !selected) return selected;
    const Result<FlatReply> exists = port->call({"EXISTS", name});
    if (!exists) return exists.error();
    if (exists->number(0) != 0) present.emplace(database, name);
  }
  CommandBatch batch;
  const auto write = [&] { return writer.write(batch, Bookmark::Phase::kCuttingOver); };
  const Status read = pieces_.read(
      "copying",
      [&](const rdb::FileKey& key, const std::string& payload, bool is_first, bool is_last) {
        if (!present.contains({key.database, key.name})) return Status();
        if (Status added = add_piece(key, payload, is_first, batch); !added || !is_last)
          return added;
        batch.end_step();
        return batch.is_full() ? write() : Status();
      });
  return read ? write() : read;
}

}  // namespace annulus::tools
