#include "tools/cli/migrate/undo_file.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "services/lua/shebang.h"
#include "services/rdb/encoder.h"
#include "tools/cli/migrate/key_uploader.h"
#include "tools/cli/migrate/snapshot_writer.h"

namespace annulus::tools {
namespace {

constexpr std::string_view kUndoMark = "annulus-undo";
constexpr std::string_view kUndoVersion = "1";
/// Its value is the name of a library that the import loads.
constexpr std::string_view kImportedLibrary = "annulus-undo-library";
/// Its value is a database and the names of some keys that the import writes there. The saved keys
/// that these overwrite follow it. Saved keys before the first such field are those of --replace.
constexpr std::string_view kImportedKeys = "annulus-undo-keys";
/// The cluster itself drops a saved key whose time has passed.
constexpr std::int64_t kNothingHasExpired = INT64_MIN;

std::string library_name(std::string_view code) {
  return statemachine::kv::redis::lua::parse_library_shebang(code).name;
}

std::vector<rdb::FileKey> parse_imported_keys(std::string_view value) {
  rdb::Input input(value);
  const std::uint64_t database = input.length();
  std::vector<rdb::FileKey> keys;
  while (input.ok() && input.remaining() != 0) {
    keys.push_back({.database = database});
    input.string(keys.back().name);
  }
  return keys;
}

Status save_libraries(RedisPort& port, const std::vector<std::string>& imported,
                      SnapshotWriter& writer) {
  if (imported.empty()) return {};
  std::set<std::string> names;
  for (const std::string& code : imported) {
    names.insert(library_name(code));
    if (Status added = writer.add_property(kImportedLibrary, library_name(code)); !added)
      return added;
  }
  const Result<std::vector<std::string>> present = port.libraries();
  if (!present) return present.error();
  for (const std::string& code : *present) {
    if (names.contains(library_name(code))) writer.add_library(code);
  }
  return {};
}

Status save_imported_names(PieceSource& source, bool saves_values, SnapshotWriter& writer,
                           const StopSignals& signals) {
  std::uint64_t database = 0;
  std::vector<std::string> names;
  const auto save_batch = [&]() -> Status {
    if (names.empty()) return {};
    std::string value;
    rdb::append_length(value, database);
    for (const std::string& name : names) rdb::append_string(value, name);
    Status saved = expect_no_stop(signals);
    if (saved) saved = writer.add_property(kImportedKeys, value);
    if (saved && saves_values) saved = writer.add_keys(database, names);
    names.clear();
    return saved;
  };
  const Status read = source.read(
      "preparing", [&](const rdb::FileKey& key, const std::string&, bool is_first, bool) -> Status {
        if (!is_first) return {};
        if (key.database != database || names.size() == SnapshotWriter::kNamesMax) {
          if (Status saved = save_batch(); !saved) return saved;
        }
        database = key.database;
        names.push_back(key.name);
        return {};
      });
  return read ? save_batch() : read;
}

Error import_is_running(const std::string& path) {
  return Error{path + ": another import is using it; wait until that has ended"};
}

}  // namespace

Status UndoFile::expect_absent(const std::string& path) {
  if (access(path.c_str(), F_OK) != 0) return {};
  if (Result<RdbFile> file = RdbFile::open(path); file && !file->try_lock()) {
    return import_is_running(path);
  }
  return Error{
      path +
      " exists. If an unfinished import has left it, add --undo to this command to put back "
      "what the cluster had before, or delete the file to keep the cluster as it is. "
      "Otherwise choose another name with --undo-file."};
}

Result<UndoFile> UndoFile::create(const std::string& path, RedisPort& port, SavedKeys saved,
                                  PieceSource& source, const std::vector<std::string>& libraries,
                                  const StopSignals& signals) {
  const auto elsewhere = [](const Error& error) {
    return Error{error.message + "; choose another place with --undo-file"};
  };
  Result<RdbFile> draft = RdbFile::create_draft(path);
  if (!draft) return elsewhere(draft.error());
  // Another import may have published its file since the caller looked.
  if (Status absent = expect_absent(path); !absent) return absent.error();
  // Unlike Redis's dialect, this one keeps every expiry time of a field exactly.
  SnapshotWriter writer(port, *draft, signals, rdb::Dialect::kValkey);
  Status written = writer.add_property(kUndoMark, kUndoVersion);
  if (written) written = save_libraries(port, libraries, writer);
  if (written && saved == SavedKeys::kAll)
    written = writer.add_snapshot(SnapshotWriter::Content::kKeys);
  if (written)
    written = save_imported_names(source, saved == SavedKeys::kOverwritten, writer, signals);
  if (written) written = writer.finish();
  if (!written) {
    return written.error().message.starts_with(path) ? elsewhere(written.error()) : written.error();
  }
  Result<UndoFile> undo = load(path, std::move(*draft));
  if (!undo) return undo;
  if (Status published = undo->file_.publish(); !published) return elsewhere(published.error());
  return undo;
}

Result<UndoFile> UndoFile::open(const std::string& path) {
  Result<RdbFile> file = RdbFile::open(path);
  if (!file) {
    return Error{file.error().message +
                 "; only an import that has not finished leaves such a file, and --undo-file names "
                 "one in another place"};
  }
  if (!file->try_lock()) return import_is_running(path);
  return load(path, std::move(*file));
}

Result<UndoFile> UndoFile::load(const std::string& path, RdbFile file) {
  UndoFile undo(path, std::move(file));
  bool is_marked = false;
  const Result<FileSummary> summary =
      PieceSource(undo.file_, kNothingHasExpired).check([&](auto name, auto value) {
        is_marked |= name == kUndoMark && value == kUndoVersion;
        if (name == kImportedLibrary) undo.imported_libraries_.emplace_back(value);
        return Status();
      });
  if (!summary) return Error{path + ": " + summary.error().message};
  if (!is_marked) return Error{path + ": this is not the undo file of an import"};
  if (!summary->unsupported_keys.empty()) {
    return Error{"the cluster has a key that could not be put back if the import failed (" +
                 summary->unsupported_keys.front() + "); delete it first"};
  }
  undo.saved_keys_ = summary->keys;
  for (const std::string& code : summary->libraries) {
    undo.saved_code_by_library_[library_name(code)] = code;
  }
  return undo;
}

/// Deleting comes first, because it frees the memory for the rest. Libraries cannot use the
/// headroom, so they precede the keys. They go in reverse order, since a function may have moved
/// between two.
Status UndoFile::apply(RedisPort& port, const ImportProgress& progress) const {
  if (Status removed = remove_imported_keys(port, progress); !removed) return removed;
  for (auto left = std::min<std::uint64_t>(progress.libraries, imported_libraries_.size());
       left > 0; --left) {
    if (Status restored = restore_library(port, imported_libraries_[left - 1]); !restored)
      return restored;
  }
  return restore_keys(port, progress);
}

Status UndoFile::remove_imported_keys(RedisPort& port, const ImportProgress& progress) const {
  if (progress.keys == 0) return {};
  KeyUploader uploader(port, KeyUploader::Room::kWithHeadroom);
  std::uint64_t named_keys = 0;
  const auto remove_batch = [&](std::string_view name, std::string_view value) -> Status {
    if (name != kImportedKeys || named_keys >= progress.keys) return {};
    for (const rdb::FileKey& key : parse_imported_keys(value)) {
      ++named_keys;
      if (Status removed = uploader.remove(key); !removed) return removed;
    }
    return {};
  };
  const Status read = PieceSource(file_, kNothingHasExpired)
                          .read(
                              "removing", [](const auto&...) { return Status(); }, remove_batch);
  return read ? uploader.flush() : read;
}

Status UndoFile::restore_library(RedisPort& port, const std::string& name) const {
  const auto saved = saved_code_by_library_.find(name);
  const bool was_there = saved != saved_code_by_library_.end();
  // With partitions, some may have the new version although the first one lists the old.
  const Result<FlatReply> reply = was_there
                                      ? port.ask({"FUNCTION", "LOAD", "REPLACE", saved->second})
                                      : port.ask({"FUNCTION", "DELETE", name});
  if (!reply) return reply.error();
  if (reply->error.empty() || reply->error == "ERR Library not found") return {};
  if (!was_there || !reply->error.starts_with("OOM")) {
    return Error{"the function library " + rdb::quoted_name(name) + ": " + reply->error};
  }
  // The store has no room for both versions at once, which matters only if the new one is there.
  const Result<std::vector<std::string>> present = port.libraries();
  if (!present) return present.error();
  if (std::ranges::find(*present, saved->second) != present->end()) return {};
  Result<FlatReply> replaced = port.ask({"FUNCTION", "DELETE", name});
  if (replaced) replaced = port.call({"FUNCTION", "LOAD", saved->second});
  return replaced ? Status() : replaced.error();
}

Status UndoFile::restore_keys(RedisPort& port, const ImportProgress& progress) const {
  if (saved_keys_ == 0) return {};
  KeyUploader uploader(port, KeyUploader::Room::kWithHeadroom);
  bool was_changed = progress.has_deleted_all_keys;
  std::uint64_t named_keys = 0;
  const auto begin_batch = [&](std::string_view name, std::string_view value) {
    if (name != kImportedKeys) return Status();
    was_changed = named_keys < progress.keys;
    named_keys += parse_imported_keys(value).size();
    return Status();
  };
  const auto restore = [&](const auto&... piece) {
    return was_changed ? uploader.add(piece...) : Status();
  };
  const Status read =
      PieceSource(file_, kNothingHasExpired).read("restoring", restore, begin_batch);
  return read ? uploader.flush() : read;
}

Status UndoFile::remove() const {
  if (unlink(path_.c_str()) == 0 || errno == ENOENT) return {};
  return Error{path_ + ": is no longer needed, but cannot be deleted (" + std::strerror(errno) +
               ")"};
}

}  // namespace annulus::tools
