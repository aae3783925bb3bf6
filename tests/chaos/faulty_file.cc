#include "tests/chaos/faulty_file.h"

#include <fcntl.h>
#include <fuse.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>

#include "dataplane/threads.h"

namespace annulus::chaos {

struct FaultyFile::Operations {
  static constexpr std::size_t kWriteBytesMax = 128 << 10;

  static FaultyFile& self() { return *static_cast<FaultyFile*>(fuse_get_context()->private_data); }
  static int file() { return self().file_.get(); }
  static int outcome(ssize_t result) { return result < 0 ? -errno : static_cast<int>(result); }

  static void* init(fuse_conn_info* connection, fuse_config* config) {
    // Without asynchronous transfers, the kernel sends the parts of a long write one after another.
    connection->want = 0;
    connection->max_write = kWriteBytesMax;
    config->attr_timeout = 3'600;
    return &self();
  }
  static int getattr(const char*, struct stat* about, fuse_file_info*) {
    return outcome(fstat(file(), about));
  }
  static int truncate(const char*, off_t bytes, fuse_file_info*) {
    return outcome(ftruncate(file(), bytes));
  }
  static int allocate(const char*, int mode, off_t offset, off_t bytes, fuse_file_info*) {
    if (const int error = self().space_error()) return error;
    return outcome(fallocate(file(), mode, offset, bytes));
  }
  static int read(const char*, char* into, std::size_t bytes, off_t offset, fuse_file_info*) {
    if (const int error = self().transient_error(Call::kRead)) return error;
    return outcome(pread(file(), into, bytes, offset));
  }
  /// A flaky file also takes only a part of some writes, and fails in the middle of long ones.
  static int write(const char*, const char* from, std::size_t bytes, off_t offset,
                   fuse_file_info*) {
    if (const int error = self().space_error()) return error;
    if (const int error = self().transient_error(Call::kWrite)) return error;
    bytes = self().accepted_bytes(bytes);
    const ssize_t written = pwrite(file(), from, bytes, offset);
    return std::cmp_equal(written, bytes) ? static_cast<int>(written) : -EIO;
  }
  /// The machine does not crash, so its page cache is as good as a disk.
  static int sync(const char*, int, fuse_file_info*) {
    if (const int error = self().transient_error(Call::kSync)) return error;
    if (self().sync_delay_ != 0) ++self().disturbed_calls_;
    const auto begun = std::chrono::steady_clock::now();
    while (std::chrono::steady_clock::now() - begun <
           std::chrono::nanoseconds(self().sync_delay_.load())) {
      std::this_thread::sleep_for(std::chrono::milliseconds(5));
    }
    return 0;
  }
};

Status use_private_mounts() {
  if (unshare(CLONE_NEWNS) != 0 || mount("none", "/", nullptr, MS_REC | MS_PRIVATE, nullptr) != 0) {
    return Error{"root"};
  }
  const dataplane::Descriptor device(open("/dev/fuse", O_RDWR | O_CLOEXEC));
  return device.get() >= 0 ? Status{} : Error{"/dev/fuse"};
}

Result<std::unique_ptr<FaultyFile>> FaultyFile::mount(const std::string& path) {
  constexpr fuse_operations kOperations{.getattr = Operations::getattr,
                                        .truncate = Operations::truncate,
                                        .read = Operations::read,
                                        .write = Operations::write,
                                        .fsync = Operations::sync,
                                        .init = Operations::init,
                                        .fallocate = Operations::allocate};
  std::unique_ptr<FaultyFile> file(new FaultyFile);
  file->file_ = dataplane::Descriptor(open(path.c_str(), O_RDWR | O_CLOEXEC));
  fuse_args arguments{};
  fuse_opt_add_arg(&arguments, "faulty-file");
  file->fuse_ = fuse_new(&arguments, &kOperations, sizeof kOperations, file.get());
  fuse_opt_free_args(&arguments);
  if (file->file_.get() < 0 || file->fuse_ == nullptr ||
      fuse_mount(file->fuse_, path.c_str()) != 0) {
    return Error{path + ": cannot mount FUSE; leave out slow and full disks with --faults"};
  }
  file->path_ = path;
  const Status started =
      dataplane::start_background_thread(file->thread_, "faulty-file", "to serve a file",
                                         [session = file->fuse_] { fuse_loop_mt(session, 0); });
  if (!started) return started.error();
  return file;
}

FaultyFile::~FaultyFile() {
  // MNT_FORCE aborts the connection, which ends the loop.
  if (!path_.empty()) CHECK(umount2(path_.c_str(), MNT_FORCE | MNT_DETACH) == 0);
  heal();
  if (thread_.joinable()) thread_.join();
  if (!path_.empty()) fuse_unmount(fuse_);
  if (fuse_ != nullptr) fuse_destroy(fuse_);
}

std::size_t FaultyFile::transient_error_kinds() {
  const std::lock_guard lock(mutex_);
  return transient_errors_.size();
}

std::uint64_t FaultyFile::heal() {
  sync_delay_ = 0;
  is_full_ = is_flaky_ = false;
  return disturbed_calls_.exchange(0);
}

std::size_t FaultyFile::accepted_bytes(std::size_t bytes) {
  constexpr std::size_t kBlockBytes = 4'096;
  const std::lock_guard lock(mutex_);
  if (!is_flaky_ || bytes < 2 * kBlockBytes || random_() % 2 == 0) return bytes;
  return bytes / 2 / kBlockBytes * kBlockBytes;
}

int FaultyFile::transient_error(Call call) {
  const std::lock_guard lock(mutex_);
  if (!is_flaky_ || random_() % 10 >= 4) return 0;
  const int error = random_() % 2 == 0 ? EAGAIN : EINTR;
  transient_errors_.emplace(call, error);
  ++disturbed_calls_;
  return -error;
}

int FaultyFile::space_error() {
  if (!is_full_) return 0;
  ++disturbed_calls_;
  return -ENOSPC;
}

}  // namespace annulus::chaos
