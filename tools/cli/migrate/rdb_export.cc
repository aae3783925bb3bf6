#include "tools/cli/migrate/rdb_export.h"

#include <cstdio>

#include "node/config/program_name.h"
#include "tools/cli/migrate/snapshot_writer.h"

namespace annulus::tools {

Status export_rdb(const ExportOptions& options) {
  Result<RedisPort> port = RedisPort::connect(options.port);
  if (!port) return port.error();
  const Result<std::vector<std::string>> libraries = port->libraries();
  if (!libraries) return libraries.error();
  const StopSignals signals;
  Result<RdbFile> file = RdbFile::create_draft(options.file);
  if (!file) return file.error();
  SnapshotWriter writer(*port, *file, signals,
                        options.is_for_valkey ? rdb::Dialect::kValkey : rdb::Dialect::kRedis);
  for (const std::string& code : *libraries) writer.add_library(code);
  Status written = writer.add_all_keys();
  if (written) written = writer.finish();
  if (!written) return Error{written.error().message + ". " + options.file + " was not written."};
  if (Status published = file->publish(); !published) return published;
  const std::string content =
      keys_text(writer.written_keys()) +
      (libraries->empty() ? "" : " and " + libraries_text(libraries->size()));
  std::printf(
      "Exported %s to %s (%s).\nIf clients were writing meanwhile, it is not a snapshot of one "
      "instant; '%s backup' takes one.\n",
      content.c_str(), options.file.c_str(), mebibytes_text(file->size()).c_str(),
      program_name().c_str());
  if (writer.has_field_times()) {
    say(options.is_for_valkey ? "Some fields of hashes expire, so the file needs Valkey 9 or later."
                              : "Some fields of hashes expire, so the file needs Redis 7.4 or "
                                "later. For Valkey 9, export with --valkey.");
  }
  return {};
}

}  // namespace annulus::tools
