// qemu-user has no io_uring. Emulated programs preload this in the place of liburing's functions,
// so that they can use their disks: it does the work of a submitted entry at once, with blocking
// calls. It knows only the operations of recovery/uring_disk.cc, and is never installed.
#include <liburing.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <cstdlib>
#include <vector>

namespace {

/// What the kernel would hold. liburing's inline functions reach it through `io_uring`.
struct Queues {
  std::vector<io_uring_sqe> submissions;
  std::vector<io_uring_cqe> completions;
  unsigned submissions_taken = 0;
  unsigned completions_seen = 0;
  unsigned completions_made = 0;
  int file = -1;
};

Queues& queues_of(io_uring* ring) { return *static_cast<Queues*>(ring->sq.ring_ptr); }

/// Returns what the system call does.
ssize_t perform(const io_uring_sqe& entry, int file) {
  void* const address = reinterpret_cast<void*>(entry.addr);
  const auto offset = static_cast<off_t>(entry.off);
  switch (entry.opcode) {
    case IORING_OP_READ:
    case IORING_OP_READ_FIXED:
      return pread(file, address, entry.len, offset);
    case IORING_OP_WRITE:
    case IORING_OP_WRITE_FIXED:
    case IORING_OP_WRITEV: {
      const ssize_t written =
          entry.opcode == IORING_OP_WRITEV
              ? pwritev(file, static_cast<iovec*>(address), static_cast<int>(entry.len), offset)
              : pwrite(file, address, entry.len, offset);
      const bool must_sync = written >= 0 && (entry.rw_flags & RWF_DSYNC) != 0;
      return must_sync && fdatasync(file) != 0 ? -1 : written;
    }
    case IORING_OP_FSYNC:
      return fdatasync(file);
    case IORING_OP_FALLOCATE:
      return fallocate(file, static_cast<int>(entry.len), offset, static_cast<off_t>(entry.addr));
    default:
      errno = EINVAL;
      return -1;
  }
}

/// Programs that the emulated one starts are the machine's own, and cannot load this library.
[[gnu::constructor]] void hide_from_children() { unsetenv("LD_PRELOAD"); }

}  // namespace

/// `entries` is a power of two.
int io_uring_queue_init(unsigned entries, io_uring* ring, unsigned /*flags*/) {
  auto* const queues = new Queues{std::vector<io_uring_sqe>(entries),
                                  std::vector<io_uring_cqe>(std::size_t{2} * entries)};
  *ring = {.sq = {.khead = &queues->submissions_taken,
                  .sqes = queues->submissions.data(),
                  .ring_ptr = queues,
                  .ring_mask = entries - 1,
                  .ring_entries = entries},
           .cq = {.khead = &queues->completions_seen,
                  .ktail = &queues->completions_made,
                  .cqes = queues->completions.data(),
                  .ring_mask = 2 * entries - 1,
                  .ring_entries = 2 * entries}};
  return 0;
}

void io_uring_queue_exit(io_uring* ring) { delete &queues_of(ring); }

int io_uring_register_files(io_uring* ring, const int* files, unsigned count) {
  if (count != 1) return -EINVAL;
  queues_of(ring).file = files[0];
  return 0;
}

/// Blocking calls can use any memory.
int io_uring_register_buffers(io_uring*, const iovec*, unsigned) { return 0; }

int io_uring_submit(io_uring* ring) {
  Queues& queues = queues_of(ring);
  int count = 0;
  for (bool is_cancelled = false; queues.submissions_taken != ring->sq.sqe_tail; ++count) {
    const io_uring_sqe& entry = ring->sq.sqes[queues.submissions_taken++ & ring->sq.ring_mask];
    int result = -ECANCELED;
    if (!is_cancelled) {
      const ssize_t returned = TEMP_FAILURE_RETRY(perform(entry, queues.file));
      result = returned < 0 ? -errno : static_cast<int>(returned);
    }
    is_cancelled = result < 0 && (entry.flags & IOSQE_IO_LINK) != 0;
    io_uring_cqe& completion = ring->cq.cqes[queues.completions_made++ & ring->cq.ring_mask];
    completion.user_data = entry.user_data;
    completion.res = result;
  }
  return count;
}

/// io_uring_peek_cqe() calls this when it has found no completion, and none is ever under way.
int __io_uring_get_cqe(io_uring*, io_uring_cqe**, unsigned, unsigned, sigset_t*) { return -EAGAIN; }
