#include "recovery/archive/archive_log.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <ctime>

#include "consensus/wire/messages.h"
#include "dataplane/hash.h"
#include "recovery/backup/backup_file.h"

namespace annulus::recovery {
namespace {

constexpr std::uint8_t kArchiveFormat = 1;
constexpr const char* kAfterGap = "-after-gap";

struct ArchiveRecordHead {
  u64le checksum;  // of the other fields; `value` has the hash of the bytes that follow
  std::uint8_t format;
  ArchiveRecord::Kind kind;
  u64le instance;
  u64le time_us;
  consensus::WireValue value;
};
static_assert(sizeof(ArchiveRecordHead) == 66);

std::uint64_t record_head_checksum(const ArchiveRecordHead& head) {
  return dataplane::hash_bytes(std::as_bytes(std::span{&head, 1}).subspan(sizeof head.checksum));
}

std::string with_zeros(std::uint64_t number, std::size_t digits) {
  const std::string text = std::to_string(number);
  return std::string(digits - std::min(digits, text.size()), '0') + text;
}

void append_stored_record(const ArchiveRecord& record, std::vector<std::byte>& out) {
  CHECK(record.bytes.size() ==
        (record.kind == ArchiveRecord::Kind::kValue ? record.value.bytes : 0));
  ArchiveRecordHead head{.format = kArchiveFormat,
                         .kind = record.kind,
                         .instance = raw(record.instance),
                         .time_us = static_cast<std::uint64_t>(record.time_us),
                         .value = to_wire(record.value)};
  head.checksum = record_head_checksum(head);
  for (const std::span<const std::byte> part : {std::as_bytes(std::span{&head, 1}), record.bytes}) {
    out.insert(out.end(), part.begin(), part.end());
  }
}

RecordOutcome take_stored_record(std::span<const std::byte>& bytes, ArchiveRecord& record) {
  using Kind = ArchiveRecord::Kind;
  if (bytes.size() < sizeof(ArchiveRecordHead)) return RecordOutcome::kCutShort;
  const auto& head = *reinterpret_cast<const ArchiveRecordHead*>(bytes.data());
  if (head.format != kArchiveFormat || head.checksum != record_head_checksum(head) ||
      head.kind < Kind::kValue || head.kind > Kind::kEnd) {
    return RecordOutcome::kDamaged;
  }
  const std::size_t size = head.kind == Kind::kValue ? head.value.bytes.get() : 0;
  if (bytes.size() - sizeof head < size) return RecordOutcome::kCutShort;
  const auto content = bytes.subspan(sizeof head, size);
  if (size != 0 && dataplane::hash_bytes(content) != head.value.content_hash) {
    return RecordOutcome::kDamaged;
  }
  record = {head.kind, consensus::Instance{head.instance.get()},
            static_cast<std::int64_t>(head.time_us.get()), from_wire(head.value), content};
  bytes = bytes.subspan(sizeof head + size);
  return RecordOutcome::kTaken;
}

/// A loss of power can leave any bytes after the last sync. If an intact record follows the bad
/// one, the damage may be to what was synced.
bool is_torn_end(std::span<const std::byte> bytes) {
  for (ArchiveRecord record; !bytes.empty(); bytes = bytes.subspan(1)) {
    if (take_record(bytes, record) == RecordOutcome::kTaken) return false;
  }
  return true;
}

/// A running recorder changes its newest file under a reader. It renames the file once that is
/// finished. After a restart it cuts off a torn end, or removes the file if that has no record, and
/// may then create it again. `name` becomes that of the file which was read.
Result<std::vector<std::byte>> read_log_file(const std::string& folder, LogFileName& name,
                                             bool is_newest) {
  constexpr int kAttempts = 3;
  const auto path = [&folder](const LogFileName& each) { return folder + "/" + each.text(); };
  LogFileName finished = name;
  finished.is_open = false;
  for (int attempt = 1;; ++attempt) {
    auto bytes = read_whole_file(path(name), 2 * kArchiveFileBytes);
    if (bytes || !name.is_open) return bytes;
    const bool is_gone = access(path(name).c_str(), F_OK) != 0 && errno == ENOENT;
    if (!is_gone) {
      if (attempt == kAttempts) return bytes;
    } else if (is_newest && access(path(finished).c_str(), F_OK) != 0 && errno == ENOENT) {
      return std::vector<std::byte>();
    } else {
      name = finished;
    }
  }
}

}  // namespace

std::string utc_text(std::int64_t time_us) {
  const std::time_t seconds = time_us / 1'000'000;
  std::tm parts{};
  std::array<char, 32> text{};
  std::strftime(text.data(), text.size(), "%FT%T.", gmtime_r(&seconds, &parts));
  return text.data() + with_zeros(static_cast<std::uint64_t>(time_us) / 1'000 % 1'000, 3) + "Z";
}

std::string LogFileName::text() const {
  return with_zeros(number, 10) + "-" + std::to_string(raw(first)) +
         (follows_gap ? kAfterGap : "") + (is_open ? ".open" : ".log");
}

std::optional<LogFileName> LogFileName::parse(const std::string& name) {
  const char* const end = name.data() + name.size();
  std::uint64_t number = 0;
  std::uint64_t first = 0;
  const char* const dash = std::from_chars(name.data(), end, number).ptr;
  if (dash != end) std::from_chars(dash + 1, end, first);
  const LogFileName parsed{number, consensus::Instance{first},
                           name.find(kAfterGap) != std::string::npos, name.ends_with(".open")};
  if (first == 0 || parsed.text() != name) return std::nullopt;
  return parsed;
}

void append_record(const ArchiveRecord& record, std::vector<std::byte>& out) {
  if (record.earliest_us != ArchiveRecord::kUnchecked) {
    const bool is_value = record.kind == ArchiveRecord::Kind::kValue;
    append_stored_record({ArchiveRecord::Kind::kTime, record.instance - (is_value ? 1 : 0),
                          -record.earliest_us, is_value ? consensus::Value{} : record.value},
                         out);
  }
  append_stored_record(record, out);
}

RecordOutcome take_record(std::span<const std::byte>& bytes, ArchiveRecord& record) {
  std::span<const std::byte> rest = bytes;
  std::optional<std::int64_t> earliest_us;
  ArchiveRecord taken;
  while (true) {
    const RecordOutcome outcome = take_stored_record(rest, taken);
    if (outcome != RecordOutcome::kTaken) return outcome;
    if (taken.kind != ArchiveRecord::Kind::kTime || taken.time_us >= 0) break;
    earliest_us = -std::max(taken.time_us, -INT64_MAX);
  }
  taken.earliest_us = earliest_us.value_or(
      taken.time_us == record.time_us ? record.earliest_us : ArchiveRecord::kUnchecked);
  record = taken;
  bytes = rest;
  return RecordOutcome::kTaken;
}

LogCursor::LogCursor(std::string folder, std::vector<LogFileName> files, consensus::Instance first)
    : folder_(std::move(folder)), files_(std::move(files)), first_(first) {
  while (file_next_ + 1 < files_.size() && files_[file_next_ + 1].first <= first) ++file_next_;
}

Error LogCursor::damaged(const char* what) const {
  return Error{folder_ + "/" + file_->text() + ": " + what + " at byte " + std::to_string(offset_)};
}

Status LogCursor::load(LogFileName name) {
  auto bytes = read_log_file(folder_, name, file_next_ == files_.size());
  if (!bytes) return bytes.error();
  if (!file_) last_.instance = name.first - 1;
  last_.kind = ArchiveRecord::Kind::kTime;
  content_ = std::move(bytes).value();
  file_ = name;
  offset_ = 0;
  return {};
}

Status LogCursor::open_next_file() {
  const LogFileName& name = files_[file_next_++];
  const consensus::Instance wanted = file_ ? last_.instance + 1 : first_;
  if (file_ ? name.number != file_->number + 1 : name.first > wanted) {
    const std::uint64_t number = file_ ? file_->number + 1 : name.number - 1;
    return Error{folder_ + "/" + with_zeros(number, 10) +
                 "-*.log: is missing, so the log lacks instance " + std::to_string(raw(wanted))};
  }
  is_at_gap_ = file_ && name.follows_gap && name.first > wanted;
  if (!is_at_gap_) return load(name);
  return Error{folder_ + ": has a gap, because the instances " + std::to_string(raw(wanted)) +
               " to " + std::to_string(raw(name.first) - 1) + " were not recorded"};
}

Result<const ArchiveRecord*> LogCursor::next() {
  while (true) {
    auto record = next_of_any_kind();
    if (!record || *record == nullptr) return record;
    if (last_.kind == ArchiveRecord::Kind::kValue && last_.instance >= first_) return record;
  }
}

Result<const ArchiveRecord*> LogCursor::next_of_any_kind() {
  using Kind = ArchiveRecord::Kind;
  if (files_.empty()) return Error{folder_ + ": all of its files are missing"};
  while (true) {
    if (last_.kind == Kind::kEnd) {
      if (offset_ != content_.size()) return damaged("goes on after its end");
      if (file_next_ == files_.size()) return nullptr;
      if (Status opened = open_next_file(); !opened) return opened.error();
    }
    std::span<const std::byte> rest = std::span{content_}.subspan(offset_);
    ArchiveRecord record = last_;
    if (const RecordOutcome outcome = take_record(rest, record); outcome != RecordOutcome::kTaken) {
      const bool is_short = outcome == RecordOutcome::kCutShort;
      const bool is_newest = file_->is_open && file_next_ == files_.size();
      if (is_newest && (is_short || is_torn_end(rest))) return nullptr;
      return damaged(is_short ? "is cut short" : "is damaged");
    }
    const bool is_value = record.kind == Kind::kValue;
    const bool repeats_value =
        !is_value && last_.value != consensus::Value{} && record.value != consensus::Value{};
    if (record.instance != last_.instance + (is_value ? 1 : 0) ||
        (repeats_value && record.value != last_.value)) {
      return damaged("does not continue this backup's log");
    }
    offset_ = content_.size() - rest.size();
    returned_ = last_ = record;
    // Release 0.6 repeats a negated time at the end of a file if a crash has left nothing after it.
    const bool was_set_back = record.time_us > 0 && record.time_us < time_us_ - kArchiveToleranceUs;
    returned_.time_us = was_set_back ? record.time_us : std::max(time_us_, record.time_us);
    if (record.earliest_us != ArchiveRecord::kNoTime) time_us_ = returned_.time_us;
    if (record.instance + 1 >= first_) return &returned_;
  }
}

}  // namespace annulus::recovery
