#include "recovery/uring_disk.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <mutex>
#include <optional>
#include <utility>
#include <vector>

#include "dataplane/threads.h"
#include "dataplane/wait_set.h"
#include "recovery/file_calls.h"
#include "recovery/log/shared_sync.h"
#include "recovery/thread_queue.h"
#include "recovery/uring_queue.h"

namespace annulus::recovery {
namespace {

constexpr std::size_t kFillBytes = 1u << 20;
/// A growing file of this length and more is kept up to an eighth longer than what was written.
constexpr std::uint64_t kGrowAheadFrom = 32u << 20;
constexpr int kLockTries = 1'000;  // 10 ms apart
constexpr std::chrono::minutes kWarnEvery{10};
/// After a sync of kSlowSync or more, the next one waits for unfinished writes, for at most one
/// part in kGatherShare of that time.
constexpr std::chrono::milliseconds kSlowSync{10};
constexpr int kGatherShare = 8;

Error failed(const std::string& path, const std::string& what, int error,
             const std::string& remedy) {
  return Error{path + ": " + what + ": " + std::strerror(error) + "; " + remedy};
}

bool lies_on_fuse(int file) {
  struct statfs about {};
  return retry_transient([&] { return fstatfs(file, &about); }) == 0 &&
         about.f_type == FUSE_SUPER_MAGIC;
}

Result<std::unique_ptr<IoQueue>> open_io_queue(int file, const std::string& path,
                                               std::span<std::byte> memory) {
  // When io_uring continues a partial write to FUSE, it can store wrong bytes and report success.
  if (lies_on_fuse(file)) return open_thread_queue(file, path);
  Result<std::unique_ptr<IoQueue>> ring = open_uring_queue(file, path, memory);
  if (ring) return ring;
  static std::once_flag warned;
  std::call_once(warned, [&] {
    std::fprintf(stderr,
                 "warning: io_uring is not available, so disk I/O uses threads, which is just as "
                 "durable but may be slower (%s)\n",
                 ring.error().message.c_str());
  });
  return open_thread_queue(file, path);
}

/// What follows the first `moved` bytes of a transfer, up to the end of the part that they end in.
Transfer remainder_of(const Transfer& whole, std::uint32_t moved) {
  if (moved == 0) return whole;
  const iovec only{whole.data, whole.bytes};
  const iovec* part = whole.parts.empty() ? &only : whole.parts.data();
  std::size_t skipped = moved;
  CHECK(moved < whole.bytes);
  for (; !whole.parts.empty() && skipped >= part->iov_len; ++part) skipped -= part->iov_len;
  return {whole.write, whole.token, whole.offset + moved,
          static_cast<std::byte*>(part->iov_base) + skipped,
          static_cast<std::uint32_t>(part->iov_len - skipped)};
}

/// Limits the repetitions of an operation, so that a lasting error is reported.
class Retries {
 public:
  /// Takes the result of every attempt, and returns whether to repeat it.
  bool allow(std::int64_t result) {
    if (!is_transient_error(-result)) {
      deadline_.reset();
      return false;
    }
    const auto now = std::chrono::steady_clock::now();
    if (!deadline_) deadline_ = now + std::chrono::seconds(10);
    return now < *deadline_;
  }

 private:
  std::optional<std::chrono::steady_clock::time_point> deadline_;
};

class FileDisk final : public Disk {
 public:
  FileDisk(std::string path, int file, std::uint64_t bytes, SyncMethod sync)
      : path_(std::move(path)), file_(file), bytes_(bytes), sync_(sync) {
    for (std::uint32_t slot = 0; slot < requests_.size(); ++slot) free_slots_.push_back(slot);
  }
  ~FileDisk() override {
    queue_.reset();
    close(file_);
  }
  std::uint64_t bytes() const override { return bytes_; }
  const std::string& name() const override { return path_; }
  /// The file is shorter than bytes(). Its memory is not registered: most of it is rarely used,
  /// and the little that a user may lock is better left to logs.
  void grow_from(std::uint64_t length) { length_ = length; }
  std::uint64_t length() const override { return length_.value_or(0); }
  /// A file that cannot be shortened only takes more space.
  void shorten(std::uint64_t bytes) override {
    struct stat about {};
    if (!length_ || fstat(file_, &about) != 0) return;
    const auto length = static_cast<off_t>(bytes);
    if (about.st_size <= length || ftruncate(file_, length) == 0) length_ = bytes;
  }
  /// Both hold the lock.
  Result<std::unique_ptr<Disk>> again() const override {
    const int file = fcntl(file_, F_DUPFD_CLOEXEC, 0);
    if (file < 0) {
      return failed(path_, "cannot be opened again", errno, "raise 'ulimit -n'");
    }
    auto disk = std::make_unique<FileDisk>(path_, file, bytes_, sync_);
    disk->length_ = length_;
    return std::unique_ptr<Disk>(std::move(disk));
  }

  Status read(std::uint64_t offset, std::span<std::byte> into) override {
    const bool direct =
        reinterpret_cast<std::uintptr_t>(into.data()) % kBlockBytes == 0 && !into.empty();
    const Aligned memory = direct ? Aligned() : aligned(into.size());
    std::byte* const place = direct ? into.data() : memory.get();
    for (std::size_t have = 0; have < into.size();) {
      const ssize_t got = retry_transient([&] {
        return pread(file_, place + have, into.size() - have, static_cast<off_t>(offset + have));
      });
      if (got <= 0) {
        return failed(path_, "cannot be read at byte " + std::to_string(offset + have),
                      got == 0 ? ENODATA : errno, "see the kernel's log for the disk's state");
      }
      have += static_cast<std::size_t>(got);
    }
    if (!direct) std::memcpy(into.data(), memory.get(), into.size());
    return {};
  }

  Status write(std::uint64_t offset, std::span<const std::byte> from) override {
    const Aligned memory = aligned(from.size());
    std::memcpy(memory.get(), from.data(), from.size());
    if (write_fully(file_, {memory.get(), from.size()}, offset) && fdatasync_retrying(file_)) {
      return {};
    }
    const int error = errno;
    return failed(path_, "cannot be written at byte " + std::to_string(offset), error,
                  "see the kernel's log for the disk's state");
  }

  Status attach(std::span<std::byte> memory) override {
    auto queue = open_io_queue(file_, path_, length_ ? std::span<std::byte>() : memory);
    if (!queue) return queue.error();
    queue_ = std::move(queue).value();
    return {};
  }

  bool wake_through(const std::shared_ptr<dataplane::WaitSet>& waits) override {
    return waits->add(queue_->wait_descriptor());
  }

  void start(const Transfer& transfer) override {
    if (transfer.write && length_) grow_ahead(transfer.offset + transfer.bytes);
    CHECK(!free_slots_.empty());
    const std::uint32_t slot = free_slots_.back();
    free_slots_.pop_back();
    Request& request = requests_[slot] = {.transfer = transfer};
    IoOperation operation = next_attempt(slot);
    if (transfer.write) choose_sync(request, operation);
    queue_->push(operation);
  }

  void submit() override {
    if (linked_ == 0 && shared_.wanted() && !waits_for_more_writes()) {
      shared_.begin();
      start_shared_sync();
    }
    queue_->submit();
  }

  std::uint32_t done(std::span<TransferDone> into) override {
    std::uint32_t count = 0;
    for (; count < into.size(); queue_->pop()) {
      const std::optional<IoCompletion> completion = queue_->peek();
      if (!completion) break;
      const auto [tag, result] = *completion;
      if ((tag & kGrowth) != 0) {
        growing_ = false;  // if it has failed, the write that finds no room tells
      } else if ((tag & kSharedFsync) != 0 && sync_retries_.allow(result)) {
        start_shared_sync();
      } else if ((tag & kSharedFsync) != 0) {
        if (into.size() - count < shared_.covered()) break;
        note_sync_end();
        count += shared_.end(result == -ECANCELED ? sync_now() : result, into.subspan(count));
      } else {
        const auto slot = static_cast<std::uint32_t>(tag & ~kLinkedFsync);
        Request& request = requests_[slot];
        ((tag & kLinkedFsync) != 0 ? request.sync_result : request.result) = result;
        if ((tag & kLinkedFsync) != 0) note_sync_end();
        if (--request.completions_left == 0 && !resume(slot)) {
          if (const std::optional<TransferDone> ended = finish(request)) into[count++] = *ended;
          free_slots_.push_back(slot);
        }
      }
    }
    return count;
  }

 private:
  // The tag of an operation is the slot of a request, with these flags.
  static constexpr std::uint64_t kLinkedFsync = 1u << 16;
  static constexpr std::uint64_t kSharedFsync = 1u << 17;
  static constexpr std::uint64_t kGrowth = 1u << 18;

  /// A transfer that the queue is working on.
  struct Request {
    Transfer transfer;
    std::optional<SyncMethod> sync;  // how a write becomes durable
    std::uint32_t completions_left = 1;
    std::uint32_t moved = 0;       // bytes, over all attempts
    std::int64_t result = 0;       // of the last attempt
    std::int64_t sync_result = 0;  // of a linked sync
    Retries retries = {};
  };

  IoOperation next_attempt(std::uint32_t slot) const {
    const Request& request = requests_[slot];
    return {.tag = slot,
            .transfer = remainder_of(request.transfer, request.moved),
            .is_in_attached_memory = request.transfer.parts.empty()};
  }

  /// Decides how a new write becomes durable.
  void choose_sync(Request& request, IoOperation& operation) {
    if (sync_ == SyncMethod::kWriteThrough || request.transfer.writes_through) {
      operation.writes_through = true;
      request.sync = SyncMethod::kWriteThrough;
    } else if (sync_ == SyncMethod::kLinkedSync || (linked_ == 0 && shared_.at_rest())) {
      operation.linked_sync_tag = operation.tag | kLinkedFsync;
      sync_began_at_ = std::chrono::steady_clock::now();
      request.sync = SyncMethod::kLinkedSync;
      request.completions_left = 2;
      ++linked_;
    } else {
      request.sync = SyncMethod::kSharedSync;
      shared_.write_begun();
    }
  }

  /// Accounts for an attempt that has ended. Returns true if it has started another one, because
  /// that attempt was short or had a transient error.
  bool resume(std::uint32_t slot) {
    Request& request = requests_[slot];
    if (request.result == -ECANCELED) {
      request.result = transfer_now(remainder_of(request.transfer, request.moved));
      request.sync_result = -ECANCELED;
    }
    if (request.result > 0) request.moved += static_cast<std::uint32_t>(request.result);
    const bool is_unfinished = request.retries.allow(request.result) ||
                               (request.result > 0 && request.moved < request.transfer.bytes);
    if (is_unfinished || is_transient_error(-request.sync_result)) use_shared_sync(request);
    if (!is_unfinished) return false;
    request.completions_left = 1;
    queue_->push(next_attempt(slot));
    return true;
  }

  /// A write's own sync covers only its first attempt.
  void use_shared_sync(Request& request) {
    if (!request.sync || request.sync == SyncMethod::kSharedSync) return;
    if (request.sync == SyncMethod::kLinkedSync) --linked_;
    request.sync = SyncMethod::kSharedSync;
    shared_.write_begun();
  }

  /// Returns nothing for a write that still has to wait for a shared sync.
  std::optional<TransferDone> finish(const Request& request) {
    const TransferDone ended{request.transfer.token,
                             request.result < 0 ? request.result : std::int64_t{request.moved}};
    if (!request.sync) return ended;
    if (request.sync == SyncMethod::kLinkedSync) --linked_;
    if (ended.result != request.transfer.bytes) {
      if (request.sync == SyncMethod::kSharedSync) shared_.write_failed();
      return ended;
    }
    if (request.sync == SyncMethod::kSharedSync) {
      shared_.write_ended(ended);
      return std::nullopt;
    }
    const std::int64_t synced =
        request.sync_result == -ECANCELED ? sync_now() : request.sync_result;
    return synced == 0 ? ended : TransferDone{ended.token, synced};
  }

  /// io_uring cancels what needs one of its worker threads when it cannot start one. The disk is
  /// sound then, so this and sync_now() do the work with blocking calls. They return what the ring
  /// would have.
  std::int64_t transfer_now(const Transfer& transfer) {
    warn_of_thread_limit();
    return transfer_blocking(file_, transfer);
  }
  std::int64_t sync_now() {
    warn_of_thread_limit();
    return fdatasync_retrying(file_) ? 0 : -errno;
  }
  void warn_of_thread_limit() {
    const auto now = std::chrono::steady_clock::now();
    if (now < warn_at_) return;
    warn_at_ = now + kWarnEvery;
    std::fprintf(stderr,
                 "warning: %s: io_uring has cancelled a request, as it does when it cannot start a "
                 "thread. Nothing is lost, but the node now blocks while it writes; %s\n",
                 path_.c_str(), dataplane::kRaiseThreadLimit);
  }

  /// File systems do writes that lengthen a file one at a time, each to its end.
  void grow_ahead(std::uint64_t end) {
    if (growing_ || end < kGrowAheadFrom || std::min(end + end / 16, bytes_) <= *length_) return;
    const std::uint64_t from = *length_;
    length_ = std::min((end + end / 8) / kBlockBytes * kBlockBytes, bytes_);
    queue_->push({.kind = IoOperation::Kind::kAllocate,
                  .tag = kGrowth,
                  .allocate_offset = from,
                  .allocate_bytes = *length_ - from});
    growing_ = true;
  }
  /// Writes queue up behind a slow sync, and end just after it. If the next sync began with the
  /// first of them, the others would have to wait for yet another one.
  bool waits_for_more_writes() const {
    return shared_.is_writing() && std::chrono::steady_clock::now() < gather_until_;
  }
  void note_sync_end() {
    const auto now = std::chrono::steady_clock::now();
    const auto took = now - sync_began_at_;
    gather_until_ = took < kSlowSync ? now : now + took / kGatherShare;
  }
  void start_shared_sync() {
    sync_began_at_ = std::chrono::steady_clock::now();
    queue_->push({.kind = IoOperation::Kind::kSync, .tag = kSharedFsync});
  }

  std::string path_;
  int file_;
  std::uint64_t bytes_;
  SyncMethod sync_;
  std::unique_ptr<IoQueue> queue_;  // null until attach()
  std::uint32_t linked_ = 0;        // writes under way, each with a sync of its own
  SharedSync shared_;
  Retries sync_retries_;
  std::chrono::steady_clock::time_point sync_began_at_;
  std::chrono::steady_clock::time_point gather_until_;
  std::optional<std::uint64_t> length_;  // of a file that grows, as last asked for
  bool growing_ = false;
  std::array<Request, kTransfersMax> requests_;
  std::vector<std::uint32_t> free_slots_;  // of requests_
  std::chrono::steady_clock::time_point warn_at_;
};

Result<int> open_file(const std::string& path, int flags) {
  const int file = ::open(path.c_str(), flags | O_CLOEXEC, 0640);
  if (file >= 0) return file;
  if (errno == EINVAL) {
    return failed(path, "cannot be opened for direct transfers", errno,
                  "put it on a file system that has O_DIRECT, such as ext4 or xfs");
  }
  return failed(path, "cannot be opened", errno,
                "the node's 'directory' must exist, and this user must be able to write to it");
}

/// Takes the space at once, so that a disk that is too small is found before it is written to; 0 or
/// the error. A file system that cannot do that shows when it is filled.
int take_space(int file, std::uint64_t from, std::uint64_t below) {
  const std::int64_t result = retry_transient([&] {
    return fallocate(file, 0, static_cast<off_t>(from), static_cast<off_t>(below - from));
  });
  return result == 0 || errno == EOPNOTSUPP || errno == ENOSYS ? 0 : errno;
}

/// Writes zeros to [from, below), so that the blocks are allocated and marked as written.
Status fill(const std::string& path, int file, std::uint64_t from, std::uint64_t below) {
  int error = take_space(file, from, below);
  const Aligned zeros = aligned(kFillBytes);
  std::memset(zeros.get(), 0, kFillBytes);
  for (std::uint64_t at = from; at < below && error == 0; at += kFillBytes) {
    const std::size_t bytes = std::min<std::uint64_t>(kFillBytes, below - at);
    if (!write_fully(file, {zeros.get(), bytes}, at)) error = errno;
  }
  if (error == 0 && !fsync_retrying(file)) error = errno;
  if (error == 0) return {};
  const std::string room = std::to_string((below - from) >> 20) + " MiB";
  std::string remedy = "see the kernel's log for the disk's state";
  const std::string lower = ", or lower the acceptor's 'log_mb' (--log-mb of 'annulus dev')";
  if (error == ENOSPC || error == EDQUOT) remedy = "make room for " + room + " there" + lower;
  if (error == EFBIG) remedy = "raise the limit of file sizes (ulimit -f)" + lower;
  return failed(path, "the log cannot get " + room, error, remedy);
}

/// The lock belongs to the open file, which a ring or a thread of a killed process holds until
/// the last transfer is done: who gets the lock reads what the one before it wrote. So a lock that
/// is held is waited for, as long as a busy disk may take.
Status lock(const std::string& path, int file) {
  for (int i = 0; i < kLockTries; ++i) {
    if (flock(file, LOCK_EX | LOCK_NB) == 0) return {};
    usleep(10'000);
  }
  return Error{path +
               ": is in use by another process, so this node is probably running already. Stop the "
               "other process"};
}

/// What a killed process wrote last may be only in the drive's cache. Who starts after it vouches
/// for all that it reads.
Status sync_found(const std::string& path, int file) {
  if (fdatasync_retrying(file)) return {};
  return failed(path, "cannot be synced", errno, "see the kernel's log for the disk's state");
}

}  // namespace

Result<std::unique_ptr<Disk>> UringDisk::create(const std::string& path, std::uint64_t bytes,
                                                SyncMethod sync) {
  const auto file = open_file(path, O_RDWR | O_DIRECT | O_CREAT | O_TRUNC);
  if (!file) return file.error();
  auto disk = std::make_unique<FileDisk>(path, *file, bytes, sync);
  if (Status locked = lock(path, *file); !locked) return locked.error();
  disable_copy_on_write(*file);
  if (Status filled = fill(path, *file, 0, bytes); !filled) {
    unlink(path.c_str());
    return filled.error();
  }
  return std::unique_ptr<Disk>(std::move(disk));
}

Result<std::unique_ptr<Disk>> UringDisk::open(const std::string& path, std::uint64_t bytes) {
  const auto file = open_file(path, O_RDWR | O_DIRECT);
  if (!file) return file.error();
  struct stat about {};
  CHECK(fstat(*file, &about) == 0);
  const std::uint64_t size = static_cast<std::uint64_t>(about.st_size) / kBlockBytes * kBlockBytes;
  auto disk =
      std::make_unique<FileDisk>(path, *file, std::max(size, bytes), SyncMethod::kSharedSync);
  if (Status locked = lock(path, *file); !locked) return locked.error();
  if (Status synced = sync_found(path, *file); !synced) return synced.error();
  if (size < bytes) {
    if (Status grown = fill(path, *file, size, bytes); !grown) return grown.error();
  }
  return std::unique_ptr<Disk>(std::move(disk));
}

Result<std::unique_ptr<Disk>> UringDisk::open_growing(const std::string& path, std::uint64_t least,
                                                      std::uint64_t most) {
  const auto file = open_file(path, O_RDWR | O_DIRECT | O_CREAT);
  if (!file) return file.error();
  struct stat about {};
  CHECK(fstat(*file, &about) == 0);
  auto disk = std::make_unique<FileDisk>(path, *file, most, SyncMethod::kSharedSync);
  if (Status locked = lock(path, *file); !locked) return locked.error();
  if (Status synced = sync_found(path, *file); !synced) return synced.error();
  if (static_cast<std::uint64_t>(about.st_size) < least &&
      ftruncate(*file, static_cast<off_t>(least)) != 0) {
    return failed(path, "cannot be made", errno, "make room there, or raise 'ulimit -f'");
  }
  disk->grow_from(std::max(least, static_cast<std::uint64_t>(about.st_size)));
  return std::unique_ptr<Disk>(std::move(disk));
}

Result<std::unique_ptr<Disk>> UringDisk::open_to_read(const std::string& path) {
  const int file = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (file < 0) return failed(path, "cannot be read", errno, "name an acceptor's log");
  struct stat about {};
  CHECK(fstat(file, &about) == 0);
  const std::uint64_t size = static_cast<std::uint64_t>(about.st_size) / kBlockBytes * kBlockBytes;
  return std::unique_ptr<Disk>(
      std::make_unique<FileDisk>(path, file, size, SyncMethod::kSharedSync));
}

}  // namespace annulus::recovery
