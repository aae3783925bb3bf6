#include "recovery/thread_queue.h"

#include <fcntl.h>
#include <sys/uio.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <mutex>
#include <semaphore>
#include <thread>
#include <vector>

#include "dataplane/spsc_ring.h"
#include "dataplane/threads.h"

namespace annulus::recovery {
namespace {

/// A sync and an allocation may each hold a thread for long, which leaves six for transfers.
constexpr std::size_t kIoThreads = 8;

std::int64_t result_or_errno(std::int64_t result) { return result < 0 ? -errno : result; }

/// The owner has one end of each ring to itself, so it never waits for a thread that has lost its
/// CPU. The threads share the other ends under a mutex.
class ThreadQueue final : public IoQueue {
 public:
  explicit ThreadQueue(int file) : file_(file) { unsubmitted_.reserve(kCompletionsMax); }
  ~ThreadQueue() override {
    wakeups_.release(kIoThreads);
    for (std::thread& thread : threads_) {
      if (thread.joinable()) thread.join();
    }
  }

  Status start_threads(const std::string& path) {
    const std::string purpose = "to read and write " + path;
    for (std::thread& thread : threads_) {
      Status started = dataplane::start_background_thread(thread, "disk-io", purpose, [this] {
        for (IoOperation operation; await_operation(operation);) perform(operation);
      });
      if (!started) return started;
    }
    return {};
  }

  void push(const IoOperation& operation) override { unsubmitted_.push_back(operation); }

  void submit() override {
    for (const IoOperation& operation : unsubmitted_) {
      CHECK(operations_.push(IoOperation(operation)));
      wakeups_.release();
    }
    unsubmitted_.clear();
  }

  std::optional<IoCompletion> peek() override {
    const IoCompletion* const oldest = completions_.front();
    return oldest != nullptr ? std::optional(*oldest) : std::nullopt;
  }

  void pop() override { completions_.pop(); }

 private:
  /// Each operation comes with one wake-up, so only those of the destructor find the ring empty.
  bool await_operation(IoOperation& operation) {
    wakeups_.acquire();
    const std::lock_guard lock(threads_mutex_);
    return operations_.pop(operation);
  }

  void perform(const IoOperation& operation) {
    const std::int64_t result = system_call(operation);
    complete(operation.tag, result);
    if (!operation.linked_sync_tag) return;
    const bool is_written = result == operation.transfer.bytes;
    complete(*operation.linked_sync_tag, is_written ? sync_file() : -ECANCELED);
  }

  std::int64_t system_call(const IoOperation& operation) const {
    if (operation.kind == IoOperation::Kind::kSync) return sync_file();
    if (operation.kind == IoOperation::Kind::kAllocate) {
      return result_or_errno(fallocate(file_, 0, static_cast<off_t>(operation.allocate_offset),
                                       static_cast<off_t>(operation.allocate_bytes)));
    }
    const std::int64_t moved = transfer_blocking(file_, operation.transfer);
    // RWF_DSYNC would need pwritev2(), which emulators lack.
    const std::int64_t synced = operation.writes_through && moved > 0 ? sync_file() : 0;
    return synced == 0 ? moved : synced;
  }

  std::int64_t sync_file() const { return result_or_errno(fdatasync(file_)); }

  void complete(std::uint64_t tag, std::int64_t result) {
    const std::lock_guard lock(threads_mutex_);
    CHECK(completions_.push(IoCompletion{tag, result}));
  }

  const int file_;
  std::vector<IoOperation> unsubmitted_;  // the owner's
  dataplane::SpscRing<IoOperation> operations_{kCompletionsMax};
  dataplane::SpscRing<IoCompletion> completions_{kCompletionsMax};
  std::counting_semaphore<> wakeups_{0};
  std::mutex threads_mutex_;
  std::array<std::thread, kIoThreads> threads_;
};

}  // namespace

Result<std::unique_ptr<IoQueue>> open_thread_queue(int file, const std::string& path) {
  auto queue = std::make_unique<ThreadQueue>(file);
  if (Status started = queue->start_threads(path); !started) return started.error();
  return std::unique_ptr<IoQueue>(std::move(queue));
}

std::int64_t transfer_blocking(int file, const Transfer& transfer) {
  const auto offset = static_cast<off_t>(transfer.offset);
  const iovec whole{transfer.data, transfer.bytes};
  const auto parts = transfer.parts.empty() ? std::span(&whole, 1) : transfer.parts;
  const auto count = static_cast<int>(parts.size());
  return result_or_errno(transfer.write ? pwritev(file, parts.data(), count, offset)
                                        : preadv(file, parts.data(), count, offset));
}

}  // namespace annulus::recovery
