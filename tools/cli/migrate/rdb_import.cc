#include "tools/cli/migrate/rdb_import.h"

#include <sys/signalfd.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <numeric>
#include <thread>
#include <vector>

#include "proxy/protocol/resp/resp_parser.h"
#include "services/kv/kv_key_space.h"
#include "tools/cli/migrate/key_uploader.h"
#include "tools/cli/migrate/snapshot_writer.h"
#include "tools/cli/migrate/undo_file.h"

namespace annulus::tools {
namespace {

constexpr std::chrono::seconds kReconnectTime{60};
constexpr int kReconnectPauseMs = 200;
/// A proxy may still be passing on commands of the lost connection when it serves a new one.
constexpr std::chrono::seconds kSettlingTime{1};
constexpr int kUndoAttemptsMax = 5;

/// The address is part of the name, so that one cluster's file is never applied to another.
std::string undo_path_of(const ImportOptions& options) {
  if (!options.undo_file.empty()) return options.undo_file;
  const ServerOptions& server = options.port.server;
  const std::filesystem::path beside =
      options.file + "." + server.host + "-" + std::to_string(server.port) + ".undo";
  const bool is_writable = access((beside.parent_path() / ".").c_str(), W_OK) == 0;
  return is_writable ? beside : beside.filename();
}

Status expect_supported(const FileSummary& summary) {
  if (summary.unsupported_keys.empty()) return {};
  return Error{summary.unsupported_text() +
               "Add --skip-unsupported to import all other keys, or change these on the server and "
               "save again"};
}

Status expect_memory(RedisPort& port, std::uint64_t bytes_min) {
  const Result<std::uint64_t> limit = port.info_number("memory", "maxmemory");
  const Result<std::uint64_t> used = limit ? port.info_number("memory", "used_memory") : limit;
  const Result<std::uint64_t> groups = used ? port.info_number("annulus", "groups") : used;
  if (!groups) return groups.error();
  const std::uint64_t total = *limit * *groups;
  if (total == 0) return {};
  if (bytes_min > total) {
    return Error{"its keys need at least " + mebibytes_text(bytes_min) +
                 ", and the cluster's memory limit is " + mebibytes_text(total) + "; " +
                 std::string(kRaiseMemoryAdvice)};
  }
  // Half of the headroom is left for the estimates by which writes are admitted.
  const auto with_headroom = static_cast<std::uint64_t>(
      statemachine::kv::with_headroom(static_cast<std::int64_t>(*limit)));
  if (*used <= (*limit + with_headroom) / 2) return {};
  return Error{"the cluster holds " + mebibytes_text(*used) + ", which is far above its limit of " +
               mebibytes_text(*limit) +
               ", so its keys could not be put back if the import failed; "
               "delete keys first, or " +
               std::string(kRaiseMemoryAdvice)};
}

/// Changes the cluster, and keeps track of how much of it may have changed.
class ClusterUpdate {
 public:
  ClusterUpdate(const ImportOptions& options, RedisPort& port, const StopSignals& signals)
      : options_(options), port_(port), signals_(signals) {}

  const ImportProgress& progress() const { return progress_; }
  /// Names each library that --skip-unsupported has left out, with the reason.
  const std::vector<std::string>& skipped_libraries() const { return skipped_libraries_; }

  /// Only the cluster can tell whether it accepts a library. So the libraries are loaded before any
  /// key is deleted, unless there is no room for them until then.
  Status run(PieceSource& source, const std::vector<std::string>& libraries) {
    Result<bool> has_room = load_libraries(libraries);
    if (has_room && options_.replaces) {
      if (Status deleted = delete_all_keys(); !deleted) return deleted;
      if (!*has_room) has_room = load_libraries(libraries);
    }
    if (!has_room) return has_room.error();
    if (*has_room) return upload(source);
    return Error{"the store is too full for the function libraries; " +
                 std::string(kRaiseMemoryAdvice)};
  }

 private:
  /// Returns false if the store is full.
  Result<bool> load_libraries(const std::vector<std::string>& libraries) {
    skipped_libraries_.clear();
    for (std::size_t i = 0; i < libraries.size(); ++i) {
      progress_.libraries = std::max<std::uint64_t>(progress_.libraries, i + 1);
      const Result<FlatReply> reply = load_library(libraries[i]);
      if (!reply) return reply.error();
      const std::string& error = reply->error;
      if (error.empty()) continue;
      if (error.starts_with("OOM")) return false;
      const std::string library =
          "function library " + rdb::quoted_name(libraries[i].substr(0, libraries[i].find('\n')));
      const std::string refusal = "the " + library + " is refused (" + error + "); ";
      if (!port_.is_settled()) return Error{library + ": " + error};
      if (error.ends_with("already exists")) {
        return Error{
            refusal +
            "find the cluster's own with FUNCTION LIST, and remove it with FUNCTION DELETE"};
      }
      if (!options_.skips_unsupported) {
        return Error{refusal + "add --skip-unsupported to go on without it"};
      }
      skipped_libraries_.push_back(library + ": " + error);
    }
    return true;
  }

  Result<FlatReply> load_library(const std::string& code) {
    if (code.size() > proxy::kArgumentBytesMax) return FlatReply{.error = "it is too long"};
    return options_.replaces || options_.merges ? port_.ask({"FUNCTION", "LOAD", "REPLACE", code})
                                                : port_.ask({"FUNCTION", "LOAD", code});
  }

  /// FLUSHALL would empty the B-tree, too.
  Status delete_all_keys() {
    if (Status going = expect_no_stop(signals_); !going) return going;
    progress_.has_deleted_all_keys = true;
    for (std::uint64_t database = 0; database < statemachine::kv::kDatabases; ++database) {
      if (Status selected = port_.select(database); !selected) return selected;
      if (const Result<FlatReply> reply = port_.call({"FLUSHDB"}); !reply) return reply.error();
    }
    return {};
  }

  Status upload(PieceSource& source) {
    constexpr std::uint64_t kKeysPerSignalCheck = 256;
    KeyUploader uploader(port_, KeyUploader::Room::kBelowLimit);
    const Status read = source.read(
        "importing",
        [&](const rdb::FileKey& key, const std::string& payload, bool is_first, bool is_last) {
          if (!is_last || progress_.keys % kKeysPerSignalCheck == 0) {
            if (Status going = expect_no_stop(signals_); !going) return going;
          }
          progress_.keys += is_first ? 1 : 0;
          return uploader.add(key, payload, is_first, is_last);
        });
    const Status sent = read ? uploader.flush() : read;
    return sent ? expect_no_stop(signals_) : sent;
  }

  const ImportOptions& options_;
  RedisPort& port_;
  const StopSignals& signals_;
  ImportProgress progress_;
  std::vector<std::string> skipped_libraries_;
};

Status reconnect(RedisPort& port, const RedisPortOptions& options, const StopSignals& signals) {
  // Only a signal that arrives from now on ends the wait.
  signalfd_siginfo earlier{};
  while (read(signals.descriptor(), &earlier, sizeof earlier) > 0) continue;
  say("Connecting again, for up to " + std::to_string(kReconnectTime.count()) + " s.");
  const auto deadline = std::chrono::steady_clock::now() + kReconnectTime;
  port.disconnect();
  for (;;) {
    Result<RedisPort> fresh = RedisPort::connect(options);
    if (fresh) {
      port = std::move(*fresh);
      std::this_thread::sleep_for(kSettlingTime);
      return {};
    }
    if (signals.wait(kReconnectPauseMs) || std::chrono::steady_clock::now() > deadline)
      return fresh.error();
  }
}

/// Ctrl-C does not stop this while the cluster answers, because that would leave neither state.
Status roll_back(const UndoFile& undo, const ImportProgress& progress, RedisPort& port,
                 const ImportOptions& options, const StopSignals& signals) {
  Status undone;
  for (int attempt = 0; attempt < kUndoAttemptsMax; ++attempt) {
    undone = port.is_settled() ? Status() : reconnect(port, options.port, signals);
    if (!undone) break;
    undone = undo.apply(port, progress);
    if (undone) return undo.remove();
    if (port.is_settled()) break;
  }
  return Error{"The import could not be undone: " + undone.error().message +
               ".\nWhat the cluster had before is safe in " + undo_path_of(options) +
               ". To put it back, run this command again with --undo."};
}

Status undo_earlier_import(const ImportOptions& options, RedisPort& port) {
  const Result<UndoFile> undo = UndoFile::open(undo_path_of(options));
  if (!undo) return undo.error();
  const StopSignals signals;
  Status undone = roll_back(*undo, ImportProgress::everything(), port, options, signals);
  if (undone) say("The import was undone, and the cluster has what it had before.");
  return undone;
}

void report_import(const FileSummary& summary, const std::vector<std::string>& skipped_libraries,
                   const std::string& address) {
  for (const std::string& key : summary.unsupported_keys) say("Skipped " + key + ".");
  for (const std::string& library : skipped_libraries) say("Skipped " + library + ".");
  for (const std::string& type : summary.skipped_module_data) {
    say("Skipped a module's own data of the type " + type + ", which is not the value of any key.");
  }
  const std::size_t unsupported = summary.unsupported_keys.size();
  say("Imported " + keys_text(summary.keys) + " into " + address + ", and skipped " +
      keys_text(summary.expired_keys) + " that had expired" +
      (unsupported == 0 ? "." : " and " + keys_text(unsupported) + " that Annulus cannot hold."));
  const std::size_t libraries = summary.libraries.size() - skipped_libraries.size();
  if (libraries != 0) say("Imported " + libraries_text(libraries) + ".");
}

Status import_checked_file(const ImportOptions& options, RedisPort& port, PieceSource& source,
                           const FileSummary& summary) {
  const StopSignals signals;
  const UndoFile::SavedKeys saved = options.replaces ? UndoFile::SavedKeys::kAll
                                    : options.merges ? UndoFile::SavedKeys::kOverwritten
                                                     : UndoFile::SavedKeys::kNone;
  const std::string path = undo_path_of(options);
  const Result<UndoFile> undo =
      UndoFile::create(path, port, saved, source, summary.libraries, signals);
  if (!undo) return Error{undo.error().message + ". Nothing was written."};
  if (undo->saved_keys() != 0) {
    say("Saved " + keys_text(undo->saved_keys()) + " of the cluster in " + path +
        " until the import has ended.");
  }
  ClusterUpdate update(options, port, signals);
  const Status updated = update.run(source, summary.libraries);
  if (updated) {
    report_import(summary, update.skipped_libraries(), port.address());
    return undo->remove();
  }
  say("The import has failed, and is being undone.");
  const Status undone = roll_back(*undo, update.progress(), port, options, signals);
  return Error{updated.error().message + ".\n" +
               (undone ? "The import was undone, and the cluster has what it had before."
                       : undone.error().message)};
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

}  // namespace

Status import_rdb(const ImportOptions& options) {
  Result<RedisPort> port = RedisPort::connect(options.port);
  if (!port) return port.error();
  if (options.undoes) return undo_earlier_import(options, *port);
  const Result<RdbFile> file = RdbFile::open(options.file);
  if (!file) return file.error();
  if (Status absent = UndoFile::expect_absent(undo_path_of(options)); !absent) return absent;
  if (!options.replaces && !options.merges) {
    if (Status empty = expect_no_keys(*port); !empty) return empty;
  }
  // The cluster's clock decides what has expired, because this machine's may be wrong.
  const Result<FlatReply> time = port->call({"TIME"});
  if (!time) return time.error();
  PieceSource source(*file,
                     static_cast<std::int64_t>(time->number(0) * 1'000 + time->number(1) / 1'000));
  const Result<FileSummary> summary = source.check();
  Status usable = summary ? Status() : summary.error();
  if (usable && !options.skips_unsupported) usable = expect_supported(*summary);
  if (usable) usable = expect_memory(*port, summary->stored_bytes_min);
  if (!usable)
    return Error{options.file + ": " + usable.error().message + ". Nothing was written."};
  if (!summary->has_checksum) say("The file has no checksum, so damage may go unnoticed.");
  return import_checked_file(options, *port, source, *summary);
}

}  // namespace annulus::tools
