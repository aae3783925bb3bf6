#include "tools/migrate/rdb_import.h"

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <numeric>
#include <vector>

#include "statemachine/services/kv/kv_key_space.h"
#include "tools/backup/progress_bar.h"
#include "tools/migrate/key_uploader.h"
#include "tools/migrate/piece_cutter.h"

namespace annulus::tools {
namespace {

namespace kv = statemachine::kv;

/// What one pass over the file has found.
struct FileSummary {
  std::uint64_t keys = 0;
  std::uint64_t expired_keys = 0;
  std::uint64_t stored_bytes_min = 0;
  bool has_checksum = false;
  std::vector<std::string> libraries;
};

using PieceTarget = std::function<Status(const rdb::FileKey& key, const std::string& payload,
                                         bool is_first, bool is_last)>;

Status check_key(const rdb::FileKey& key) {
  if (key.database >= kv::kDatabases) {
    return Error{"Annulus has the databases 0 to 15; MOVE the key in Redis, and save again"};
  }
  const std::size_t bytes = kv::stored_key_bytes(static_cast<std::uint8_t>(key.database), key.name);
  if (bytes > kv::kKeyBytesMax) {
    return Error{"its name has " + std::to_string(key.name.size()) + " bytes, and the limit is " +
                 std::to_string(kv::kKeyBytesMax - (bytes - key.name.size())) +
                 "; rename it in Redis, and save again"};
  }
  if (key.expiry_ms > kv::kTimeMax) {
    return Error{"it expires in over two million years; PERSIST it in Redis, and save again"};
  }
  return {};
}

/// Keys that expire until `now_ms` are only counted.
Result<FileSummary> read_pieces(const RdbFile& file, const std::string& activity,
                                std::int64_t now_ms, const PieceTarget& target) {
  rdb::Input input = file.input();
  rdb::FileReader reader(input);
  ProgressBar progress(activity, file.size());
  std::uint64_t shown_offset = 0;
  const auto show = [&] {
    progress.add(input.offset() - std::exchange(shown_offset, input.offset()));
  };
  FileSummary summary;
  while (const rdb::FileKey* const key = reader.next()) {
    if (key->expiry_ms && *key->expiry_ms <= now_ms) {
      rdb::IgnoringSink ignored;
      reader.read(ignored);
      ++summary.expired_keys;
      continue;
    }
    input.stop_unless(check_key(*key));
    PieceCutter cutter(key->type, [&](const std::string& payload, bool is_first, bool is_last) {
      summary.keys += is_last ? 1 : 0;
      show();
      return target(*key, payload, is_first, is_last);
    });
    reader.read(cutter);
    if (!reader.unsupported().empty()) input.stop_unless(Error{reader.unsupported()});
    if (input.ok()) input.stop_unless(cutter.finish());
    summary.stored_bytes_min += key->name.size() + cutter.stored_bytes_min();
  }
  if (Status read = reader.status(); !read) return read.error();
  show();
  summary.has_checksum = reader.has_checksum();
  summary.libraries = reader.libraries();
  return summary;
}

Status expect_no_keys(RedisPort& port) {
  const auto counts = port.key_counts();
  if (!counts) return counts.error();
  const std::uint64_t keys = std::accumulate(counts->begin(), counts->end(), std::uint64_t{0});
  if (keys == 0) return {};
  return Error{port.address() + ": the cluster already has " + keys_text(keys) +
               "; use --replace to delete all keys first, or --merge to overwrite only those that "
               "the file has"};
}

Status expect_memory(RedisPort& port, std::uint64_t bytes_min) {
  const Result<std::uint64_t> limit = port.info_number("memory", "maxmemory");
  if (!limit) return limit.error();
  const Result<std::uint64_t> partitions = port.info_number("annulus", "partitions");
  if (!partitions) return partitions.error();
  const std::uint64_t total = *limit * *partitions;
  if (total == 0 || bytes_min <= total) return {};
  return Error{"its keys need more than " + mebibytes_text(bytes_min) +
               ", and the cluster's memory limit is " + mebibytes_text(total) +
               "; raise it with CONFIG SET maxmemory"};
}

/// FLUSHALL would empty the B-tree, too.
Status delete_all_keys(RedisPort& port) {
  for (int database = 0; database < kv::kDatabases; ++database) {
    Result<FlatReply> reply = port.call({"SELECT", std::to_string(database)});
    if (reply) reply = port.call({"FLUSHDB"});
    if (!reply) return reply.error();
  }
  return {};
}

/// Returns false if the store is full.
Result<bool> load_libraries(RedisPort& port, const std::vector<std::string>& libraries,
                            bool may_replace) {
  for (const std::string& code : libraries) {
    may_replace ? port.queue({"FUNCTION", "LOAD", "REPLACE", code})
                : port.queue({"FUNCTION", "LOAD", code});
    const Status sent = port.flush();
    const Result<FlatReply> reply = sent ? port.receive() : sent.error();
    if (!reply) return reply.error();
    if (reply->error.empty()) continue;
    if (reply->error.starts_with("OOM")) return false;
    return Error{"the function library " + rdb::quoted_name(code.substr(0, code.find('\n'))) +
                 " is refused (" + reply->error + "); " +
                 (reply->error.ends_with("already exists")
                      ? "remove the cluster's own with FUNCTION DELETE"
                      : "change or delete it in Redis, and save again")};
  }
  return true;
}

/// Only the cluster can tell whether it accepts a library. So the libraries are loaded before any
/// key is deleted, unless there is no room for them until then.
Status prepare_cluster(RedisPort& port, const ImportOptions& options,
                       const std::vector<std::string>& libraries) {
  const bool may_replace = options.replaces || options.merges;
  Result<bool> has_room = load_libraries(port, libraries, may_replace);
  if (!has_room) return Error{has_room.error().message + ". No key was changed."};
  if (options.replaces) {
    if (Status deleted = delete_all_keys(port); !deleted) return deleted;
    if (!*has_room) has_room = load_libraries(port, libraries, may_replace);
    if (!has_room) return has_room.error();
  }
  if (*has_room) return {};
  return Error{
      "the store is too full for the function libraries; raise its limit with CONFIG SET "
      "maxmemory, and run the import again with --merge or --replace"};
}

Status upload(const RdbFile& file, RedisPort& port, std::int64_t now_ms, std::uint64_t keys) {
  KeyUploader uploader(port);
  const Result<FileSummary> read =
      read_pieces(file, "importing", now_ms,
                  [&uploader](const auto&... piece) { return uploader.add(piece...); });
  if (read && uploader.flush()) return {};
  const Error cause = uploader.failure() ? read.error() : uploader.failure().error();
  return Error{cause.message + ". At least " + std::to_string(uploader.stored_keys()) + " of " +
               keys_text(keys) + " were imported. " + uploader.abandon() +
               "Run the import again with --merge or --replace."};
}

}  // namespace

Status import_rdb(const ImportOptions& options) {
  const Result<RdbFile> file = RdbFile::open(options.file);
  if (!file) return file.error();
  Result<RedisPort> port = RedisPort::connect(options.port);
  if (!port) return port.error();
  if (!options.replaces && !options.merges) {
    if (Status empty = expect_no_keys(*port); !empty) return empty;
  }
  // The cluster's clock decides what has expired, because this machine's may be wrong.
  const Result<FlatReply> time = port->call({"TIME"});
  if (!time) return time.error();
  const auto now_ms = static_cast<std::int64_t>(time->number(0) * 1'000 + time->number(1) / 1'000);
  const Result<FileSummary> summary =
      read_pieces(*file, "checking", now_ms, [](const auto&...) { return Status(); });
  const Status fits = summary ? expect_memory(*port, summary->stored_bytes_min) : summary.error();
  if (!fits) return Error{options.file + ": " + fits.error().message + ". Nothing was written."};
  if (!summary->has_checksum) std::puts("The file has no checksum, so damage may go unnoticed.");
  if (Status ready = prepare_cluster(*port, options, summary->libraries); !ready) return ready;
  if (Status uploaded = upload(*file, *port, now_ms, summary->keys); !uploaded) return uploaded;
  std::printf("Imported %s into %s, and skipped %s that had expired.\n",
              keys_text(summary->keys).c_str(), port->address().c_str(),
              keys_text(summary->expired_keys).c_str());
  if (!summary->libraries.empty()) {
    std::printf("Imported %s.\n", libraries_text(summary->libraries.size()).c_str());
  }
  return {};
}

}  // namespace annulus::tools
