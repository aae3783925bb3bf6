#include "tools/cli/migrate/snapshot_writer.h"

#include <cstdlib>
#include <tuple>

#include "tools/cli/migrate/piece_joiner.h"

namespace annulus::tools {
namespace {

constexpr std::size_t kSnapshotBufferBytes = 1U << 20U;

std::string snapshot_header(rdb::Dialect dialect, std::uint16_t version) {
  const std::string digits = std::to_string(version);
  std::string header(dialect == rdb::Dialect::kRedis ? rdb::kMagic : rdb::kValkeyMagic);
  header.resize(rdb::kHeaderBytes - digits.size(), '0');
  return header + digits;
}

}  // namespace

SnapshotWriter::SnapshotWriter(RedisPort& port, RdbFile& file, const StopSignals& signals,
                               rdb::Dialect dialect)
    : port_(port),
      file_(file),
      signals_(signals),
      dialect_(dialect),
      buffer_(snapshot_header(rdb::Dialect::kRedis, rdb::kWrittenVersion)) {}

void SnapshotWriter::add_library(std::string_view code) {
  buffer_ += static_cast<char>(rdb::Opcode::kFunction);
  rdb::append_string(buffer_, code);
  ++written_libraries_;
}

Status SnapshotWriter::add_property(std::string_view name, std::string_view value) {
  buffer_ += static_cast<char>(rdb::Opcode::kProperty);
  rdb::append_string(buffer_, name);
  rdb::append_string(buffer_, value);
  return buffer_.size() < kSnapshotBufferBytes ? Status() : write_buffer();
}

Status SnapshotWriter::add_snapshot(Content content) {
  constexpr int kAttempts = 5;
  if (Status written = write_buffer(); !written) return written;
  const std::uint64_t begin = file_.size();
  const auto before = std::tuple(written_keys_, written_libraries_, has_field_times_);
  for (int attempt = 1;; ++attempt) {
    SnapshotReader reader(port_, signals_);
    Status copied = copy_snapshot(reader, content);
    if (copied || !reader.is_lost() || attempt == kAttempts) return copied;
    say(copied.error().message + ". Beginning again.");
    buffer_.clear();
    has_selected_ = false;
    std::tie(written_keys_, written_libraries_, has_field_times_) = before;
    if (Status undone = file_.truncate(begin); !undone) return undone;
  }
}

Status SnapshotWriter::copy_snapshot(SnapshotReader& reader, Content content) {
  const Result<std::uint64_t> stored_bytes = port_.info_number("memory", "used_memory_dataset");
  if (!stored_bytes) return stored_bytes.error();
  if (Status begun = reader.begin(); !begun) return begun;
  ProgressBar progress("saving", *stored_bytes);
  const auto take = [&](SnapshotPiece& piece) {
    progress.add(piece.name.size() + piece.payload.size());
    return check_piece({piece.is_last, piece.expiry_ms, std::move(piece.payload)});
  };
  const auto next_piece = [&](const DumpedPiece& /*previous*/) -> Result<DumpedPiece> {
    Result<std::optional<SnapshotPiece>> piece = reader.next();
    if (!piece) return piece.error();
    return *piece && (*piece)->name == key_.name ? take(**piece) : DumpedPiece{};
  };
  for (;;) {
    Result<std::optional<SnapshotPiece>> first = reader.next();
    if (!first) return first.error();
    if (!*first) return {};
    SnapshotPiece& piece = **first;
    if (!piece.database) {
      if (content == Content::kKeysAndLibraries) add_library(piece.payload);
      continue;
    }
    select(*piece.database);
    key_.name = piece.name;
    const Result<bool> is_complete = write_key(take(piece), next_piece);
    if (!is_complete) return is_complete.error();
    if (!*is_complete) return Error{key_.description() + ": its pieces do not fit together"};
    if (buffer_.size() < kSnapshotBufferBytes) continue;
    if (Status written = write_buffer(); !written) return written;
  }
}

void SnapshotWriter::select(std::uint64_t database) {
  if (std::exchange(has_selected_, true) && key_.database == database) return;
  key_.database = database;
  buffer_ += static_cast<char>(rdb::Opcode::kDatabase);
  rdb::append_length(buffer_, database);
}

Status SnapshotWriter::add_keys(std::uint64_t database, std::span<const std::string> names) {
  select(database);
  if (std::exchange(port_database_, database) != database) {
    if (Status selected = port_.select(database); !selected) return selected;
  }
  for (const std::string& name : names) port_.queue({"DUMP.PIECE", name, "0"});
  if (Status sent = send(); !sent) return sent;
  std::vector<std::string> large_keys;
  for (const std::string& name : names) {
    key_.name = name;
    const Result<DumpedPiece> piece = receive_piece();
    if (!piece) return piece.error();
    if (piece->payload.empty()) continue;
    if (!piece->is_last) {
      large_keys.push_back(name);
      continue;
    }
    if (Status written = write_small_key(*piece); !written) return written;
    if (buffer_.size() < kSnapshotBufferBytes) continue;
    if (Status written = write_buffer(); !written) return written;
  }
  for (const std::string& name : large_keys) {
    key_.name = name;
    if (Status written = write_large_key(); !written) return written;
  }
  return {};
}

/// Starts again if the key is removed, or needs another encoding, between two pieces.
Status SnapshotWriter::write_large_key() {
  constexpr int kAttempts = 5;
  if (Status written = write_buffer(); !written) return written;
  const std::uint64_t begin = file_.size();
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    const Result<bool> is_complete = write_key(fetch_piece("0"), [this](const DumpedPiece& last) {
      return fetch_piece(last.next_cursor);
    });
    if (!is_complete) return is_complete.error();
    if (*is_complete) return {};
    if (Status undone = file_.truncate(begin); !undone) return undone;
  }
  return Error{key_.description() + " is replaced faster than it can be read; stop its writers"};
}

/// Returns false if a later piece does not continue the first.
Result<bool> SnapshotWriter::write_key(Result<DumpedPiece> piece, const NextPiece& next_piece) {
  if (!piece) return piece.error();
  if (piece->payload.empty()) return true;
  if (piece->is_last) {
    if (Status written = write_small_key(*piece); !written) return written.error();
    return true;
  }
  const auto type = rdb::Payload(piece->payload).type();
  if (!type) return Error{key_.description() + ": its type is unknown to this program"};
  rdb::ValueWriter writer(*type, dialect_);
  if (rdb::Payload(piece->payload).has_field_times()) writer.use_field_times();
  begin_key(*piece, writer.encoding());
  buffer_ += writer.preamble();
  const std::uint64_t count_offset = file_.size() + buffer_.size();
  rdb::append_wide_length(buffer_, 0);
  PieceJoiner joiner(writer);
  for (;;) {
    if (Status read = rdb::Payload(piece->payload).read(joiner); !read) {
      return Error{key_.description() + ": " + read.error().message};
    }
    if (piece->is_last) joiner.finish();
    buffer_ += writer.take_body();
    if (Status written = write_buffer(); !written) return written.error();
    if (piece->is_last) break;
    piece = next_piece(*piece);
    if (!piece) return piece.error();
    if (piece->payload.empty() || rdb::Payload(piece->payload).type() != type) return false;
    if (rdb::Payload(piece->payload).has_field_times() && !writer.has_field_times()) return false;
  }
  has_field_times_ |= writer.has_field_times();
  std::string count;
  rdb::append_wide_length(count, writer.count());
  if (Status written = file_.write_at(count_offset, count); !written) return written.error();
  ++written_keys_;
  return true;
}

Status SnapshotWriter::send() {
  if (Status going = expect_no_stop(signals_); !going) return going;
  return port_.flush();
}

Result<SnapshotWriter::DumpedPiece> SnapshotWriter::fetch_piece(const std::string& cursor) {
  port_.queue({"DUMP.PIECE", key_.name, cursor});
  if (Status sent = send(); !sent) return sent.error();
  return receive_piece();
}

Result<SnapshotWriter::DumpedPiece> SnapshotWriter::receive_piece() {
  Result<FlatReply> reply = port_.receive();
  if (!reply) return reply.error();
  if (!reply->error.empty() && reply->error != "ERR invalid cursor") {
    return Error{key_.description() + ": " + reply->error};
  }
  std::vector<std::string>& values = reply->values;
  if (values.empty()) return DumpedPiece{};
  if (values.size() != 3) return check_piece({});
  return check_piece({values[0] == "0", std::strtoll(values[1].c_str(), nullptr, 10),
                      std::move(values[2]), values[0]});
}

Result<SnapshotWriter::DumpedPiece> SnapshotWriter::check_piece(DumpedPiece piece) const {
  if (piece.payload.size() <= rdb::kPayloadFooterBytes ||
      !rdb::Payload(piece.payload).has_valid_footer()) {
    return Error{key_.description() + ": its value was damaged on the way"};
  }
  return piece;
}

void SnapshotWriter::begin_key(const DumpedPiece& piece, rdb::Encoding encoding) {
  if (piece.expiry_ms != -1) {
    buffer_ += static_cast<char>(rdb::Opcode::kExpiryMs);
    rdb::append_little_endian(buffer_, static_cast<std::uint64_t>(piece.expiry_ms), 8);
  }
  buffer_ += static_cast<char>(encoding);
  rdb::append_string(buffer_, key_.name);
}

Status SnapshotWriter::write_small_key(const DumpedPiece& piece) {
  std::string_view bytes = piece.payload;
  std::string rewritten;
  if (rdb::Payload payload(bytes); payload.has_field_times()) {
    rdb::ValueWriter writer(statemachine::kv::KvType::kHash, dialect_);
    PieceJoiner joiner(writer);
    if (Status read = payload.read(joiner); !read) {
      return Error{key_.description() + ": " + read.error().message};
    }
    has_field_times_ |= writer.has_field_times();
    rewritten = writer.finish_payload();
    bytes = rewritten;
  }
  begin_key(piece, rdb::Encoding{static_cast<std::uint8_t>(bytes[0])});
  buffer_ += bytes.substr(1, bytes.size() - 1 - rdb::kPayloadFooterBytes);
  ++written_keys_;
  return {};
}

/// The checksum needs a second pass, because counts are filled in late.
Status SnapshotWriter::finish() {
  buffer_ += static_cast<char>(rdb::Opcode::kEnd) + std::string(rdb::kChecksumBytes, 0);
  if (Status written = write_buffer(); !written) return written;
  if (has_field_times_) {
    const std::string header = snapshot_header(dialect_, rdb::field_expiry_version(dialect_));
    if (Status written = file_.write_at(0, header); !written) return written;
  }
  rdb::Input input = file_.input();
  rdb::FileReader reader(input);
  ProgressBar progress("verifying", file_.size());
  rdb::IgnoringSink ignored;
  for (std::uint64_t offset = 0; reader.next() != nullptr; offset = input.offset()) {
    reader.read(ignored);
    progress.add(input.offset() - offset);
    if (offset / kSnapshotBufferBytes == input.offset() / kSnapshotBufferBytes) continue;
    if (Status going = expect_no_stop(signals_); !going) return going;
  }
  if (Status read = reader.status(); !read) return read;
  progress.add(file_.size());
  std::string checksum;
  rdb::append_little_endian(checksum, reader.computed_checksum(), rdb::kChecksumBytes);
  return file_.write_at(file_.size() - rdb::kChecksumBytes, checksum);
}

}  // namespace annulus::tools
