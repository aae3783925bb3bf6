#include "recovery/archive/archive_writer.h"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>

#include "recovery/backup/backup.h"
#include "recovery/directory.h"
#include "recovery/file_calls.h"
#include "recovery/private_files.h"

namespace annulus::recovery {

Result<ArchiveWriter> ArchiveWriter::open(const std::string& directory) {
  std::error_code failure;
  for (std::filesystem::directory_iterator each(directory, failure), end; !failure && each != end;
       each.increment(failure)) {
    if (Archive::is_at(directory) || each->path().filename() == "lost+found") continue;
    return Error{directory + ": holds '" + each->path().filename().string() +
                 "', and no continuous backup; choose a new or empty directory"};
  }
  for (const char* const folder : {"", kFullFolder, kLogFolder}) {
    if (Status made = make_private_directory(directory + folder); !made) return made.error();
    close_to_others(directory + folder);  // Its subdirectories are all the backup's own.
  }
  dataplane::Descriptor lock = open_backup_directory(directory + kLogFolder);
  if (lock.get() >= 0 && flock(lock.get(), LOCK_EX | LOCK_NB) == 0) {
    return ArchiveWriter(directory, std::move(lock));
  }
  if (errno == EWOULDBLOCK) {
    return Error{directory + ": another continuous backup is writing into it; stop that one first"};
  }
  return Error{directory + ": cannot be locked: " + std::generic_category().message(errno) +
               "; choose a directory that this user can read and write"};
}

Status ArchiveWriter::resume() {
  file_ = {};
  name_ = {};
  buffer_.clear();
  last_.reset();
  const auto listing = ArchiveListing::read(directory_);
  if (!listing) return listing.error();
  if (listing->logs.empty()) {
    if (!listing->fulls.empty()) name_.number = listing->fulls.back().log_number;
    return {};
  }
  name_ = listing->logs.back();
  const auto content = read_whole_file(path(), 2 * kArchiveFileBytes);
  if (!content) return content.error();
  std::span<const std::byte> rest = *content;
  for (ArchiveRecord record; take_record(rest, record) == RecordOutcome::kTaken; last_ = record) {
    record.bytes = {};
  }
  const bool has_end = last_ && last_->kind == ArchiveRecord::Kind::kEnd;
  if (!name_.is_open) {
    if (!has_end || !rest.empty()) last_.reset();
    return {};
  }
  if (!last_) return unlink(path().c_str()) == 0 ? resume() : fail();
  durable_bytes_ = written_bytes_ = content->size() - rest.size();
  file_ = dataplane::Descriptor(open_private_file(path(), O_WRONLY));
  if (file_.get() < 0 || ftruncate(file_.get(), static_cast<off_t>(written_bytes_)) != 0) {
    return fail();
  }
  return has_end ? finish_file() : sync();
}

/// After a failed sync, the cache may hold records that the disk lacks. resume() must not see them.
Error ArchiveWriter::fail() {
  Error error{path() + ": cannot be written: " + std::generic_category().message(errno) +
              "; the directory needs free space, and this user must be able to write to it"};
  if (file_.get() >= 0 && ftruncate(file_.get(), static_cast<off_t>(durable_bytes_)) != 0) {
    error.message += ". Its end may be damaged";
  }
  file_ = {};
  return error;
}

Status ArchiveWriter::begin_file(bool follows_gap) {
  name_ = {name_.number + 1, last_->instance + 1, follows_gap, true};
  durable_bytes_ = written_bytes_ = 0;
  file_ =
      dataplane::Descriptor(::open(path().c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (file_.get() < 0) return fail();
  repeat_last_as(ArchiveRecord::Kind::kTime);
  return sync_directory(directory_ + kLogFolder);
}

Status ArchiveWriter::begin_at(consensus::Instance first, std::int64_t time_us,
                               std::uint64_t first_number) {
  if (Status finished = finish_file(); !finished) return finished;
  last_ = ArchiveRecord{.instance = first - 1, .time_us = time_us};
  const bool is_new = name_.number == 0;
  if (is_new) name_.number = first_number - 1;
  if (Status begun = begin_file(!is_new); !begun) return begun;
  return sync();
}

/// The values of one mark share their times, so only the first of them stores `earliest_us`.
void ArchiveWriter::buffer(ArchiveRecord record) {
  const bool shares_times = record.kind == ArchiveRecord::Kind::kValue &&
                            record.time_us == last_->time_us &&
                            record.earliest_us == last_->earliest_us;
  last_ = record;
  last_->bytes = {};
  if (shares_times) record.earliest_us = ArchiveRecord::kUnchecked;
  append_record(record, buffer_);
}

void ArchiveWriter::repeat_last_as(ArchiveRecord::Kind kind) {
  last_->kind = kind;
  append_record(*last_, buffer_);
}

Status ArchiveWriter::append(const ArchiveRecord& record) {
  constexpr std::size_t kBufferBytes = 256U << 10U;
  CHECK(last_ &&
        record.instance == last_->instance + (record.kind == ArchiveRecord::Kind::kValue ? 1 : 0));
  if (Status begun = name_.is_open ? Status() : begin_file(false); !begun) return begun;
  buffer(record);
  if (written_bytes_ + buffer_.size() >= kArchiveFileBytes) return finish_file();
  return buffer_.size() >= kBufferBytes ? write_buffer() : Status();
}

Status ArchiveWriter::note_time(std::int64_t time_us, std::int64_t earliest_us) {
  return append(
      {ArchiveRecord::Kind::kTime, last_->instance, time_us, last_->value, {}, earliest_us});
}

Status ArchiveWriter::write_buffer() {
  if (!write_fully(file_.get(), buffer_, written_bytes_)) return fail();
  written_bytes_ += buffer_.size();
  buffer_.clear();
  sync_file_range(file_.get(), 0, 0, SYNC_FILE_RANGE_WRITE);  // The next sync is then short.
  return {};
}

Status ArchiveWriter::sync() {
  if (!name_.is_open) return {};
  if (Status written = write_buffer(); !written) return written;
  // Writes to a file that somebody has deleted would succeed.
  if (fdatasync(file_.get()) != 0 || access(path().c_str(), F_OK) != 0) return fail();
  durable_bytes_ = written_bytes_;
  return {};
}

Status ArchiveWriter::finish_file() {
  if (!name_.is_open) return {};
  if (last_->kind != ArchiveRecord::Kind::kEnd) repeat_last_as(ArchiveRecord::Kind::kEnd);
  if (Status synced = sync(); !synced) return synced;
  // The file is seldom read, and must not push a server's data out of the cache.
  posix_fadvise(file_.get(), 0, 0, POSIX_FADV_DONTNEED);
  file_ = {};
  const std::string open_path = path();
  name_.is_open = false;
  if (std::rename(open_path.c_str(), path().c_str()) != 0) return fail();
  return sync_directory(directory_ + kLogFolder);
}

}  // namespace annulus::recovery
