#include "tests/chaos/faulty_file.h"

#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <map>
#include <vector>

#include "dataplane/threads.h"
#include "tests/chaos/history.h"

namespace annulus::chaos {
namespace {

constexpr std::uint32_t kFuseWriteBytesMax = 128 << 10;

template <typename T>
T fuse_argument(const char* bytes) {
  T value;
  std::memcpy(&value, bytes, sizeof value);
  return value;
}

template <typename T>
std::string fuse_result(const T& value) {
  return {reinterpret_cast<const char*>(&value), sizeof value};
}

}  // namespace

Status use_private_mounts() {
  if (unshare(CLONE_NEWNS) != 0 || mount("none", "/", nullptr, MS_REC | MS_PRIVATE, nullptr) != 0) {
    return Error{"root"};
  }
  const dataplane::Descriptor device(open("/dev/fuse", O_RDWR | O_CLOEXEC));
  return device.get() >= 0 ? Status{} : Error{"/dev/fuse"};
}

Result<std::unique_ptr<FaultyFile>> FaultyFile::mount(const std::string& path) {
  std::unique_ptr<FaultyFile> file(new FaultyFile);
  file->file_ = dataplane::Descriptor(open(path.c_str(), O_RDWR | O_CLOEXEC));
  file->device_ = dataplane::Descriptor(open("/dev/fuse", O_RDWR | O_CLOEXEC | O_NONBLOCK));
  const std::string options = "fd=" + std::to_string(file->device_.get()) +
                              ",rootmode=100000,user_id=" + std::to_string(getuid()) +
                              ",group_id=" + std::to_string(getgid());
  if (file->file_.get() < 0 || ::mount("chaos", path.c_str(), "fuse", 0, options.c_str()) != 0) {
    return Error{path + ": cannot mount FUSE (" + std::strerror(errno) +
                 "); leave out slow and full disks with --faults"};
  }
  file->path_ = path;
  const Status started = dataplane::start_background_thread(
      file->thread_, "faulty-file", "to serve a file", [self = file.get()] { self->serve(); });
  if (!started) return started.error();
  return file;
}

FaultyFile::~FaultyFile() {
  // MNT_FORCE aborts the connection, which ends serve().
  if (!path_.empty()) CHECK(umount2(path_.c_str(), MNT_FORCE | MNT_DETACH) == 0);
  if (thread_.joinable()) thread_.join();
}

std::uint64_t FaultyFile::heal() {
  sync_delay_ = 0;
  is_full_ = false;
  return disturbed_calls_.exchange(0);
}

void FaultyFile::serve() {
  std::vector<char> request(2 * kFuseWriteBytesMax);
  std::multimap<Nanos, std::uint64_t> syncs;  // by their time of arrival
  while (true) {
    while (!syncs.empty() && syncs.begin()->first + sync_delay_ <= run_time()) {
      reply(syncs.extract(syncs.begin()).mapped(), 0, "");
    }
    pollfd wait{device_.get(), POLLIN, 0};
    poll(&wait, 1, syncs.empty() ? -1 : 5);
    if (read(device_.get(), request.data(), request.size()) < 0) {
      if (errno == ENODEV) return;
      continue;
    }
    const auto header = fuse_argument<fuse_in_header>(request.data());
    if (header.opcode == FUSE_FSYNC) {
      // The machine does not crash, so its page cache is as good as a disk.
      syncs.emplace(run_time(), header.unique);
      if (sync_delay_ != 0) ++disturbed_calls_;
      continue;
    }
    std::string result;
    const int error = execute(header.opcode, request.data() + sizeof header, result);
    reply(header.unique, error, error == 0 ? result : "");
  }
}

int FaultyFile::execute(std::uint32_t opcode, const char* body, std::string& result) {
  if (is_full_ && (opcode == FUSE_WRITE || opcode == FUSE_FALLOCATE)) {
    ++disturbed_calls_;
    return ENOSPC;
  }
  switch (opcode) {
    case FUSE_INIT:
      result = fuse_result(fuse_init_out{.major = 7, .minor = 26, .max_write = kFuseWriteBytesMax});
      return 0;
    case FUSE_OPEN:
      result = fuse_result(fuse_open_out{});
      return 0;
    case FUSE_SETATTR: {
      const auto in = fuse_argument<fuse_setattr_in>(body);
      if ((in.valid & FATTR_SIZE) != 0 && ftruncate(file_.get(), in.size) != 0) return errno;
      [[fallthrough]];
    }
    case FUSE_GETATTR: {
      const auto size = static_cast<std::uint64_t>(lseek(file_.get(), 0, SEEK_END));
      result = fuse_result(fuse_attr_out{
          .attr_valid = 3'600,
          .attr = {
              .ino = 1, .size = size, .blocks = size / 512, .mode = S_IFREG | 0600, .nlink = 1}});
      return 0;
    }
    case FUSE_FALLOCATE: {
      const auto in = fuse_argument<fuse_fallocate_in>(body);
      return fallocate(file_.get(), in.mode, in.offset, in.length) == 0 ? 0 : errno;
    }
    case FUSE_READ: {
      const auto in = fuse_argument<fuse_read_in>(body);
      result.resize(in.size);
      const ssize_t bytes = pread(file_.get(), result.data(), in.size, in.offset);
      if (bytes < 0) return errno;
      result.resize(bytes);
      return 0;
    }
    case FUSE_WRITE: {
      const auto in = fuse_argument<fuse_write_in>(body);
      result = fuse_result(fuse_write_out{.size = in.size});
      return pwrite(file_.get(), body + sizeof in, in.size, in.offset) == in.size ? 0 : EIO;
    }
    default:
      return ENOSYS;
  }
}

void FaultyFile::reply(std::uint64_t request, int error, const std::string& result) const {
  const auto bytes = static_cast<std::uint32_t>(sizeof(fuse_out_header) + result.size());
  const std::string message = fuse_result(fuse_out_header{bytes, -error, request}) + result;
  // The kernel refuses the reply to a request that was aborted, or that takes none.
  [[maybe_unused]] const ssize_t written = write(device_.get(), message.data(), message.size());
}

}  // namespace annulus::chaos
