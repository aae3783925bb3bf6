#include "recovery/uring_queue.h"

#include <liburing.h>
#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstring>
#include <utility>

#include "dataplane/cpus.h"
#include "dataplane/threads.h"

namespace annulus::recovery {
namespace {

/// Explains why the kernel refuses a ring.
std::string ring_remedy(int error) {
  switch (error) {
    case EPERM:
      return "either 'sysctl kernel.io_uring_disabled' is not 0, or a container's seccomp profile "
             "forbids it, as Docker's does; --security-opt seccomp=FILE can allow io_uring_setup, "
             "io_uring_enter and io_uring_register";
    case ENOSYS:
      return "this kernel was built without it, or a container's seccomp profile hides it";
    case ENOMEM:
      return "raise the limit of locked memory (ulimit -l)";
    default:
      return "see the limits of this process (ulimit -a)";
  }
}

bool can_start_thread() {
  std::thread thread;
  if (!dataplane::start_background_thread(thread, "thread-probe", "as a probe", [] {}))
    return false;
  thread.detach();
  return true;
}

class UringQueue final : public IoQueue {
 public:
  ~UringQueue() override {
    if (!has_ring_) return;
    // Closing the ring does not wait for its transfers.
    for (; submitted_ > 0; pop()) {
      while (!peek()) usleep(100);
    }
    io_uring_queue_exit(&ring_);
  }

  /// Returns 0 or an errno value. It tries all three system calls, as a filter may refuse any one.
  int set_up(int file) {
    // A sync is an entry of its own. The kernel makes room for twice as many completions.
    if (const int error = -io_uring_queue_init(2 * Disk::kTransfersMax, &ring_, 0)) return error;
    has_ring_ = true;
    file_ = file;
    io_uring_probe probe{};
    if (const int error = -io_uring_register_probe(&ring_, &probe, 0)) return error;
    return syscall(SYS_io_uring_enter, ring_.ring_fd, 0, 0, 0, nullptr, 0) < 0 ? errno : 0;
  }

  bool register_memory(std::span<std::byte> memory) {
    const iovec range{memory.data(), memory.size()};
    has_registered_memory_ = io_uring_register_buffers(&ring_, &range, 1) == 0;
    return has_registered_memory_;
  }

  void push(const IoOperation& operation) override {
    io_uring_sqe* const entry = io_uring_get_sqe(&ring_);
    CHECK(entry != nullptr);
    switch (operation.kind) {
      case IoOperation::Kind::kTransfer:
        prepare_transfer(entry, operation);
        break;
      case IoOperation::Kind::kSync:
        io_uring_prep_fsync(entry, file_, IORING_FSYNC_DATASYNC);
        break;
      case IoOperation::Kind::kAllocate:
        io_uring_prep_fallocate(entry, file_, 0, static_cast<off_t>(operation.allocate_offset),
                                static_cast<off_t>(operation.allocate_bytes));
        break;
    }
    io_uring_sqe_set_data64(entry, operation.tag);
    if (!operation.linked_sync_tag) return;
    entry->flags |= IOSQE_IO_LINK;
    push({.kind = IoOperation::Kind::kSync, .tag = *operation.linked_sync_tag});
  }

  void submit() override {
    if (io_uring_sq_ready(&ring_) == 0) return;
    if (!std::exchange(has_placed_workers_, true)) place_workers();
    // The next call submits the entries for which the kernel has no memory now.
    const int submitted = io_uring_submit(&ring_);
    CHECK(submitted >= 0 || submitted == -EAGAIN || submitted == -EBUSY || submitted == -EINTR);
    submitted_ += std::max(submitted, 0);
  }

  std::optional<IoCompletion> peek() override {
    io_uring_cqe* entry = nullptr;
    if (io_uring_peek_cqe(&ring_, &entry) != 0) {
      if (submitted_ != 0) cancel_if_stranded();
      return std::nullopt;
    }
    return IoCompletion{io_uring_cqe_get_data64(entry), entry->res};
  }

  void pop() override {
    io_uring_cq_advance(&ring_, 1);
    --submitted_;
    check_at_.reset();
  }

  int wait_descriptor() const override { return ring_.ring_fd; }

 private:
  using Clock = std::chrono::steady_clock;

  /// The kernel's workers belong to the submitting thread, whichever ring it uses. They would begin
  /// on its CPU, and never leave an isolated one.
  void place_workers() {
    // The mask applies only to later workers, and can be set only by a thread that has submitted.
    // This submits nothing, because the kernel learns of the new entries in io_uring_submit().
    (void)syscall(SYS_io_uring_enter, ring_.ring_fd, 1, 0, 0, nullptr, 0);
    cpu_set_t spare{};
    for (const std::uint32_t cpu : dataplane::spare_cpus()) CPU_SET(cpu, &spare);
    // Linux before 5.14 refuses this. The workers then only cost time, which `doctor` reports.
    (void)io_uring_register_iowq_aff(&ring_, sizeof spare, &spare);
  }

  /// A kernel that cannot start a worker thread usually cancels the requests that need one. Some
  /// keep them for ever instead, as Linux 6.18 does, and only a cancellation gets them back.
  void cancel_if_stranded() {
    constexpr std::chrono::milliseconds kCheckAfter{200};
    const Clock::time_point now = Clock::now();
    if (!check_at_) check_at_ = lacks_threads_ ? now : now + kCheckAfter;
    if (now < *check_at_) return;
    check_at_ = now + kCheckAfter;
    lacks_threads_ = !can_start_thread();
    if (!lacks_threads_) return;
    io_uring_sync_cancel_reg all{};
    all.flags = IORING_ASYNC_CANCEL_ANY | IORING_ASYNC_CANCEL_ALL;
    // It finds nothing if a worker has taken the requests, and it does not wait for those.
    lacks_threads_ = io_uring_register_sync_cancel(&ring_, &all) > 0;
  }

  void prepare_transfer(io_uring_sqe* entry, const IoOperation& operation) const {
    const Transfer& transfer = operation.transfer;
    const bool is_registered = has_registered_memory_ && operation.is_in_attached_memory;
    if (!transfer.parts.empty()) {
      io_uring_prep_writev(entry, file_, transfer.parts.data(),
                           static_cast<unsigned>(transfer.parts.size()), transfer.offset);
    } else if (transfer.write && is_registered) {
      io_uring_prep_write_fixed(entry, file_, transfer.data, transfer.bytes, transfer.offset, 0);
    } else if (transfer.write) {
      io_uring_prep_write(entry, file_, transfer.data, transfer.bytes, transfer.offset);
    } else if (is_registered) {
      io_uring_prep_read_fixed(entry, file_, transfer.data, transfer.bytes, transfer.offset, 0);
    } else {
      io_uring_prep_read(entry, file_, transfer.data, transfer.bytes, transfer.offset);
    }
    if (operation.writes_through) entry->rw_flags = RWF_DSYNC;
    // Without IOSQE_ASYNC the kernel begins the transfer on the polling core. ext4 then updates the
    // file's times, which waits for the journal, and so for the disk.
    entry->flags |= IOSQE_ASYNC;
  }

  static inline thread_local bool has_placed_workers_ = false;

  io_uring ring_{};
  /// It is not registered, because the kernel frees a ring only some time after its process has
  /// died. The file would stay locked until then, and its device could not be unmounted.
  int file_ = -1;
  bool has_ring_ = false;
  bool has_registered_memory_ = false;
  int submitted_ = 0;                          // ring entries whose completions have not been taken
  std::optional<Clock::time_point> check_at_;  // while no completion comes
  bool lacks_threads_ = false;
};

}  // namespace

Result<std::unique_ptr<IoQueue>> open_uring_queue(int file, const std::string& path,
                                                  std::span<std::byte> memory) {
  auto queue = std::make_unique<UringQueue>();
  if (const int error = queue->set_up(file); error != 0) {
    return Error{std::string(std::strerror(error)) + ": " + ring_remedy(error)};
  }
  if (!memory.empty() && !queue->register_memory(memory)) {
    std::fprintf(stderr,
                 "warning: %s: its %zu KiB of buffers cannot be registered, so transfers cost "
                 "more; raise the limit of locked memory (ulimit -l)\n",
                 path.c_str(), memory.size() >> 10U);
  }
  return std::unique_ptr<IoQueue>(std::move(queue));
}

}  // namespace annulus::recovery
