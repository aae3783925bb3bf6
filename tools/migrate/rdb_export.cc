#include "tools/migrate/rdb_export.h"

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <numeric>

#include "node/program_name.h"
#include "statemachine/services/kv/redis/rdb/file_reader.h"
#include "tools/backup/progress_bar.h"
#include "tools/migrate/piece_joiner.h"
#include "tools/signals.h"

namespace annulus::tools {
namespace {

/// The requests for this many keys fit into a socket's buffers while no reply is read.
constexpr std::string_view kExportScanCount = "128";
constexpr std::size_t kExportBufferBytes = 1U << 20U;
constexpr const char* kExportInterrupted = "the export was interrupted";

/// A reply to DUMP.PIECE.
struct DumpedPiece {
  std::string next_cursor;
  std::int64_t expiry_ms = -1;
  std::string payload;  // empty if the key is gone, or no longer has the cursor's type

  bool is_last() const { return next_cursor == "0"; }
};

/// Reads the keys of a cluster and appends them to a file.
class KeyDownloader {
 public:
  KeyDownloader(RedisPort& port, RdbFile& file, const StopSignals& signals, std::uint64_t keys,
                std::uint64_t stored_bytes)
      : port_(port),
        file_(file),
        signals_(signals),
        progress_("exporting", stored_bytes),
        bytes_per_key_(stored_bytes / std::max<std::uint64_t>(keys, 1) + 1) {}

  std::uint64_t written_keys() const { return written_keys_; }

  Status write_database(std::uint64_t database) {
    key_.database = database;
    if (auto selected = port_.call({"SELECT", std::to_string(database)}); !selected) {
      return selected.error();
    }
    buffer_ += static_cast<char>(rdb::Opcode::kDatabase);
    rdb::append_length(buffer_, database);
    std::string cursor = "0";
    do {
      const Result<FlatReply> found = port_.call({"SCAN", cursor, "COUNT", kExportScanCount});
      if (!found) return found.error();
      if (found->values.empty()) return Error{port_.address() + ": SCAN has returned no cursor"};
      cursor = found->values[0];
      if (Status written = write_keys(std::span(found->values).subspan(1)); !written)
        return written;
    } while (cursor != "0");
    return write_buffer();
  }

 private:
  Status write_keys(std::span<const std::string> names) {
    for (const std::string& name : names) port_.queue({"DUMP.PIECE", name, "0"});
    if (Status sent = send(); !sent) return sent;
    std::vector<std::string> large_keys;
    for (const std::string& name : names) {
      key_.name = name;
      const Result<DumpedPiece> piece = receive_piece();
      if (!piece) return piece.error();
      if (piece->payload.empty()) continue;
      if (!piece->is_last()) {
        large_keys.push_back(name);
        continue;
      }
      write_small_key(*piece);
      if (buffer_.size() < kExportBufferBytes) continue;
      if (Status written = write_buffer(); !written) return written;
    }
    for (const std::string& name : large_keys) {
      key_.name = name;
      if (Status written = write_large_key(); !written) return written;
    }
    return {};
  }

  /// Starts again if the key is removed or gets another type between two pieces.
  Status write_large_key() {
    constexpr int kAttempts = 5;
    if (Status written = write_buffer(); !written) return written;
    const std::uint64_t begin = file_.size();
    for (int attempt = 0; attempt < kAttempts; ++attempt) {
      const Result<bool> is_complete = write_pieces();
      if (!is_complete) return is_complete.error();
      if (*is_complete) return {};
      if (Status undone = file_.truncate(begin); !undone) return undone;
    }
    return Error{key_.description() + " is replaced faster than it can be read; stop its writers"};
  }

  Result<bool> write_pieces() {
    Result<DumpedPiece> piece = fetch_piece("0");
    if (!piece) return piece.error();
    if (piece->payload.empty()) return true;
    if (piece->is_last()) {
      write_small_key(*piece);
      return true;
    }
    const auto type = rdb::Payload(piece->payload).type();
    if (!type) return Error{key_.description() + ": its type is unknown to this program"};
    begin_key(*piece);
    const std::uint64_t count_offset = file_.size() + buffer_.size();
    rdb::append_wide_length(buffer_, 0);
    rdb::ValueWriter writer(*type);
    PieceJoiner joiner(writer);
    for (;;) {
      if (Status read = rdb::Payload(piece->payload).read(joiner); !read) {
        return Error{key_.description() + ": " + read.error().message};
      }
      if (piece->is_last()) joiner.finish();
      buffer_ += writer.take_body();
      if (Status written = write_buffer(); !written) return written.error();
      if (piece->is_last()) break;
      piece = fetch_piece(piece->next_cursor);
      if (!piece) return piece.error();
      if (piece->payload.empty() || rdb::Payload(piece->payload).type() != type) return false;
    }
    std::string count;
    rdb::append_wide_length(count, writer.count());
    if (Status written = file_.write_at(count_offset, count); !written) return written.error();
    count_key();
    return true;
  }

  Status send() {
    if (signals_.wait(0)) return Error{kExportInterrupted};
    return port_.flush();
  }

  Result<DumpedPiece> fetch_piece(const std::string& cursor) {
    port_.queue({"DUMP.PIECE", key_.name, cursor});
    if (Status sent = send(); !sent) return sent.error();
    return receive_piece();
  }

  Result<DumpedPiece> receive_piece() {
    Result<FlatReply> reply = port_.receive();
    if (!reply) return reply.error();
    if (!reply->error.empty() && reply->error != "ERR invalid cursor") {
      return Error{key_.description() + ": " + reply->error};
    }
    std::vector<std::string>& values = reply->values;
    if (values.empty()) return DumpedPiece{};
    if (values.size() != 3 || values[2].size() <= rdb::kPayloadFooterBytes ||
        !rdb::Payload(values[2]).has_valid_footer()) {
      return Error{key_.description() + ": its value was damaged on the way"};
    }
    return DumpedPiece{values[0], std::strtoll(values[1].c_str(), nullptr, 10),
                       std::move(values[2])};
  }

  void begin_key(const DumpedPiece& piece) {
    if (piece.expiry_ms != -1) {
      buffer_ += static_cast<char>(rdb::Opcode::kExpiryMs);
      rdb::append_little_endian(buffer_, static_cast<std::uint64_t>(piece.expiry_ms), 8);
    }
    buffer_ += piece.payload[0];
    rdb::append_string(buffer_, key_.name);
  }

  void write_small_key(const DumpedPiece& piece) {
    begin_key(piece);
    buffer_.append(piece.payload, 1, piece.payload.size() - 1 - rdb::kPayloadFooterBytes);
    count_key();
  }

  void count_key() {
    ++written_keys_;
    progress_.add(bytes_per_key_);
  }

  Status write_buffer() { return file_.append(std::exchange(buffer_, {})); }

  RedisPort& port_;
  RdbFile& file_;
  const StopSignals& signals_;
  ProgressBar progress_;
  std::uint64_t bytes_per_key_;
  rdb::FileKey key_;  // the one that is being read
  std::string buffer_;
  std::uint64_t written_keys_ = 0;
};

struct ExportCounts {
  std::uint64_t keys = 0;
  std::uint64_t libraries = 0;
};

/// Returns their number.
Result<std::uint64_t> write_libraries(RedisPort& port, RdbFile& file) {
  const Result<FlatReply> listed = port.call({"FUNCTION", "LIST", "WITHCODE"});
  if (!listed) return listed.error();
  std::uint64_t count = 0;
  for (std::size_t i = 1; i < listed->values.size(); ++i) {
    // A name or a description may equal this label, but then another label follows it.
    if (listed->values[i - 1] != "library_code" || !listed->values[i].starts_with("#!")) continue;
    std::string record(1, static_cast<char>(rdb::Opcode::kFunction));
    rdb::append_string(record, listed->values[i]);
    if (Status written = file.append(record); !written) return written.error();
    ++count;
  }
  return count;
}

/// The checksum is left zero.
Result<ExportCounts> write_draft(RedisPort& port, RdbFile& file, const StopSignals& signals) {
  static_assert(rdb::kWrittenVersion == 10);
  const auto counts = port.key_counts();
  if (!counts) return counts.error();
  const Result<std::uint64_t> stored_bytes = port.info_number("memory", "used_memory_dataset");
  if (!stored_bytes) return stored_bytes.error();
  KeyDownloader downloader(port, file, signals,
                           std::accumulate(counts->begin(), counts->end(), std::uint64_t{0}),
                           *stored_bytes);
  Status written = file.append(std::string(rdb::kMagic) + "0010");
  const Result<std::uint64_t> libraries = written ? write_libraries(port, file) : written.error();
  if (!libraries) return libraries.error();
  for (std::size_t database = 0; database < counts->size() && written; ++database) {
    if ((*counts)[database] != 0) written = downloader.write_database(database);
  }
  if (written) {
    written =
        file.append(static_cast<char>(rdb::Opcode::kEnd) + std::string(rdb::kChecksumBytes, 0));
  }
  if (!written) return written.error();
  return ExportCounts{downloader.written_keys(), *libraries};
}

/// The checksum needs a second pass, because counts are filled in late. That pass checks all keys.
Status verify_and_seal(RdbFile& file, const StopSignals& signals) {
  rdb::Input input = file.input();
  rdb::FileReader reader(input);
  ProgressBar progress("verifying", file.size());
  rdb::IgnoringSink ignored;
  for (std::uint64_t offset = 0; reader.next() != nullptr; offset = input.offset()) {
    reader.read(ignored);
    progress.add(input.offset() - offset);
    if (offset / kExportBufferBytes != input.offset() / kExportBufferBytes && signals.wait(0)) {
      return Error{kExportInterrupted};
    }
  }
  if (Status read = reader.status(); !read) return read;
  progress.add(file.size());
  std::string checksum;
  rdb::append_little_endian(checksum, reader.computed_checksum(), rdb::kChecksumBytes);
  return file.write_at(file.size() - rdb::kChecksumBytes, checksum);
}

}  // namespace

Status export_rdb(const ExportOptions& options) {
  Result<RedisPort> port = RedisPort::connect(options.port);
  if (!port) return port.error();
  const StopSignals signals;
  Result<RdbFile> file = RdbFile::create_draft(options.file);
  if (!file) return file.error();
  const Result<ExportCounts> counts = write_draft(*port, *file, signals);
  if (const Status sealed = counts ? verify_and_seal(*file, signals) : counts.error(); !sealed) {
    return Error{sealed.error().message + ". " + options.file + " was not written."};
  }
  if (Status published = file->publish(); !published) return published;
  const std::string content =
      keys_text(counts->keys) +
      (counts->libraries == 0 ? "" : " and " + libraries_text(counts->libraries));
  std::printf(
      "Exported %s to %s (%s).\nIf clients were writing meanwhile, it is not a snapshot of one "
      "instant; '%s backup' takes one.\n",
      content.c_str(), options.file.c_str(), mebibytes_text(file->size()).c_str(),
      program_name().c_str());
  return {};
}

}  // namespace annulus::tools
