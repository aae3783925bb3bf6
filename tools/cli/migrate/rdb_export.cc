#include "tools/cli/migrate/rdb_export.h"

#include "tools/cli/migrate/snapshot_writer.h"

namespace annulus::tools {

Status export_rdb(const ExportOptions& options) {
  Result<RedisPort> port = RedisPort::connect(options.port);
  if (!port) return port.error();
  const StopSignals signals;
  Result<RdbFile> file = RdbFile::create_draft(options.file);
  if (!file) return file.error();
  SnapshotWriter writer(*port, *file, signals,
                        options.is_for_valkey ? rdb::Dialect::kValkey : rdb::Dialect::kRedis);
  Status written = writer.add_snapshot(SnapshotWriter::Content::kKeysAndLibraries);
  if (written) written = writer.finish();
  if (!written) return Error{written.error().message + ". " + options.file + " was not written."};
  if (Status published = file->publish(); !published) return published;
  const std::uint64_t libraries = writer.written_libraries();
  say("Exported " + keys_text(writer.written_keys()) +
      (libraries == 0 ? "" : " and " + libraries_text(libraries)) + " to " + options.file + " (" +
      mebibytes_text(file->size()) + ").");
  if (writer.has_field_times()) {
    say(options.is_for_valkey ? "Some fields of hashes expire, so the file needs Valkey 9 or later."
                              : "Some fields of hashes expire, so the file needs Redis 7.4 or "
                                "later. For Valkey 9, export with --valkey.");
  }
  return {};
}

}  // namespace annulus::tools
