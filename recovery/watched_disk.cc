#include "recovery/watched_disk.h"

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <cstdio>
#include <ctime>
#include <mutex>
#include <optional>
#include <thread>
#include <vector>

#include "dataplane/counters.h"
#include "dataplane/lock_free/turn_gap.h"
#include "dataplane/threads.h"
#include "recovery/gauge_names.h"
#include "recovery/held_file.h"
#include "recovery/transfer_stall.h"

namespace annulus::recovery {
namespace {

using std::chrono::milliseconds;
using Place = HeldFile::Place;

constexpr milliseconds kCheckInterval{100};
/// Lets an `rm -r` finish, which would fail on a directory that is filled again.
constexpr milliseconds kCopyDelay{200};
constexpr int kCopyAttempts = 3;
constexpr milliseconds kRetryInterval{2'000};
constexpr std::uint64_t kShortenBytes = 128U << 20U;
constexpr std::uint64_t kAllNeeded = UINT64_MAX;

/// What becomes of transfers that have not begun yet.
enum class Flow : std::uint8_t { kOpen, kPaused, kWritesFail };

/// This clock costs a few nanoseconds, so a polling core may read it in every turn.
Nanos coarse_time() {
  timespec now{};
  clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
  return now.tv_sec * kSecond + now.tv_nsec;
}

/// A disk whose transfers another thread can pause, in order to put another disk in its place.
class SwappableDisk : public Disk {
 public:
  explicit SwappableDisk(std::unique_ptr<Disk> disk)
      : bytes_(disk->bytes()), name_(disk->name()), disk_(std::move(disk)) {
    waiting_.reserve(kTransfersMax);
    running_.reserve(kTransfersMax);
    refused_.reserve(kTransfersMax);
  }

  std::uint64_t bytes() const override { return bytes_; }
  const std::string& name() const override { return name_; }
  bool in_place() const override { return flow_.load(std::memory_order_relaxed) == Flow::kOpen; }

  /// It is only used to read what was written before, which the old file has, too.
  Result<std::unique_ptr<Disk>> again() const override {
    const std::lock_guard lock(mutex_);
    return disk_->again();
  }
  Status read(std::uint64_t offset, std::span<std::byte> into) override {
    const std::lock_guard lock(mutex_);
    return disk_->read(offset, into);
  }
  Status write(std::uint64_t offset, std::span<const std::byte> from) override {
    const std::lock_guard lock(mutex_);
    return disk_->write(offset, from);
  }
  Status attach(std::span<std::byte> memory) override {
    const std::lock_guard lock(mutex_);
    memory_ = memory;
    return disk_->attach(memory);
  }

  bool wake_through(const std::shared_ptr<dataplane::WaitSet>& waits) override {
    const std::lock_guard lock(mutex_);
    waits_ = waits;
    return disk_->wake_through(waits);
  }

  std::uint64_t length() const override {
    const std::lock_guard lock(mutex_);
    return disk_->length();
  }
  void shorten(std::uint64_t bytes) override { needed_.store(bytes, std::memory_order_relaxed); }

  void start(const Transfer& transfer) override {
    waiting_.push_back(transfer);
    stall_->on_started();
  }

  void submit() override {
    const dataplane::TurnGap::Turn turn(gap_);
    if (!turn) return;
    const Flow flow = flow_.load(std::memory_order_relaxed);
    if (flow != Flow::kPaused) start_waiting(flow);
    disk_->submit();
  }

  std::uint32_t done(std::span<TransferDone> into) override {
    const std::uint32_t count = collect(into);
    // While the flow is paused, transfers wait for the copy of the file and not for the disk.
    if (count != 0 || !in_place()) {
      stall_->on_progress(count);
    } else if (stall_->is_waiting()) {
      stall_->on_idle_poll(coarse_time());
    }
    return count;
  }
  /// It may outlive the disk.
  std::shared_ptr<const TransferStall> stall() const { return stall_; }

  // The other thread calls these.

  void set_flow(Flow flow) { flow_.store(flow, std::memory_order_relaxed); }

  /// While the flow is paused, this stays true once it is.
  bool drained() const {
    const Intrusion intrusion(*this);
    return running_.empty();
  }

  /// Does what shorten() has asked for, in steps because transfers wait meanwhile. Returns the
  /// length that the file may have now, or nothing if there was nothing to do.
  std::optional<std::uint64_t> shorten_by_a_step() {
    if (needed_.load(std::memory_order_relaxed) == kAllNeeded) return std::nullopt;
    const Intrusion intrusion(*this);
    std::uint64_t needed = needed_.load(std::memory_order_relaxed);
    const std::uint64_t bytes = std::max(needed + kShortenBytes, disk_->length()) - kShortenBytes;
    disk_->shorten(bytes);
    if (bytes == needed || disk_->length() != bytes) {
      needed_.compare_exchange_strong(needed, kAllNeeded, std::memory_order_relaxed);
    }
    return bytes;
  }

  /// Uses the disk that `make` returns from now on. Nothing is written while `make` runs.
  Status swap(const std::function<Result<std::unique_ptr<Disk>>()>& make) {
    const Intrusion intrusion(*this);
    Result<std::unique_ptr<Disk>> made = make();
    if (!made) return made.error();
    if (memory_) {
      if (Status attached = made.value()->attach(*memory_); !attached) return attached;
    }
    disk_ = std::move(made).value();
    if (waits_ != nullptr) disk_->wake_through(waits_);
    return {};
  }

 private:
  /// Keeps the core away from the disk.
  class Intrusion {
   public:
    explicit Intrusion(const SwappableDisk& disk) : lock_(disk.mutex_), gap_(disk.gap_) {
      gap_.open();
    }
    Intrusion(const Intrusion&) = delete;
    Intrusion& operator=(const Intrusion&) = delete;
    ~Intrusion() { gap_.close(); }

   private:
    const std::lock_guard<std::mutex> lock_;
    dataplane::TurnGap& gap_;
  };

  std::uint32_t collect(std::span<TransferDone> into) {
    const dataplane::TurnGap::Turn turn(gap_);
    if (!turn) return 0;
    std::uint32_t count = disk_->done(into);
    for (const TransferDone& each : into.first(count)) {
      const auto found = std::ranges::find(running_, each.token);
      if (found != running_.end()) running_.erase(found);
    }
    for (; count < into.size() && !refused_.empty(); refused_.pop_back()) {
      into[count++] = {refused_.back(), -ESTALE};
    }
    return count;
  }

  void start_waiting(Flow flow) {
    for (const Transfer& transfer : waiting_) {
      const bool refused = transfer.write && flow == Flow::kWritesFail;
      (refused ? refused_ : running_).push_back(transfer.token);
      if (!refused) disk_->start(transfer);
      const std::uint64_t end = transfer.write ? transfer.offset + transfer.bytes : 0;
      if (end > needed_.load(std::memory_order_relaxed)) shorten(end);
    }
    waiting_.clear();
  }

  const std::uint64_t bytes_;
  const std::string name_;
  const std::shared_ptr<TransferStall> stall_ = std::make_shared<TransferStall>();
  std::vector<Transfer> waiting_;       // polling core only
  std::vector<std::uint32_t> refused_;  // tokens; polling core only
  // The core reads it within a turn, so it sees a pause before drained() can be true.
  std::atomic<Flow> flow_{Flow::kOpen};
  // The core raises it within a turn for each write, and the other thread uses it in a gap.
  std::atomic<std::uint64_t> needed_{kAllNeeded};
  // The core uses the members below in its turns, and under the mutex in the calls that may block.
  mutable dataplane::TurnGap gap_;
  mutable std::mutex mutex_;
  std::unique_ptr<Disk> disk_;
  std::optional<std::span<std::byte>> memory_;
  std::shared_ptr<dataplane::WaitSet> waits_;
  std::vector<std::uint32_t> running_;  // tokens
};

const char* describe(Place place) {
  if (place == Place::kTruncated) return "truncated";
  return place == Place::kDeleted ? "deleted or replaced" : "moved or unmounted";
}

class WatchedDisk final : public SwappableDisk {
 public:
  WatchedDisk(std::unique_ptr<Disk> disk, HeldFile file, WatchOptions options)
      : SwappableDisk(std::move(disk)), options_(std::move(options)), file_(std::move(file)) {}
  ~WatchedDisk() override {
    {
      const std::lock_guard lock(ending_mutex_);
      ending_ = true;
    }
    ended_.notify_all();
    if (thread_.joinable()) thread_.join();
  }

  Status start_watching() {
    return dataplane::start_thread(thread_, "disk-watch", "to watch " + name(),
                                   [this] { watch(); });
  }

  void add_counters(dataplane::Registry& registry, const std::string& node) override {
    const std::shared_ptr<StorageHealth> health = options_.health;
    registry.add({node, kFilesMissingGauge.stage, kFilesMissingGauge.name,
                  [health] { return health->files_missing.load(); }});
    registry.add(
        {node, "storage", "files_rewritten", [health] { return health->files_rewritten.load(); }});
    registry.add({node, kStorageStalledGauge.stage, kStorageStalledGauge.name,
                  [watch = stall()] { return watch->seconds(); }});
  }

 private:
  /// Returns false as soon as the disk is being closed.
  bool sleep(milliseconds time) {
    std::unique_lock lock(ending_mutex_);
    return !ended_.wait_for(lock, time, [this] { return ending_; });
  }

  void watch() {
    while (sleep(kCheckInterval)) {
      if (file_.locate() == Place::kAtPath) {
        if (const auto length = shorten_by_a_step()) file_.allow_length(*length);
        continue;
      }
      ++options_.health->files_missing;
      if (!restore()) return;
      set_flow(Flow::kOpen);
      --options_.health->files_missing;
    }
  }

  /// Returns true once the file is at its path again, and false if the disk is closed before that.
  bool restore() {
    for (int attempt = 1;; ++attempt) {
      set_flow(Flow::kPaused);
      if (!sleep(kCopyDelay)) return false;
      while (!drained()) {
        if (!sleep(milliseconds(1))) return false;
      }
      const Place place = file_.locate();
      const Status restored = place == Place::kAtPath ? Status() : copy_back(place);
      if (restored) return true;
      if (attempt < kCopyAttempts) continue;
      if (attempt == kCopyAttempts) {
        std::fprintf(stderr,
                     "error: %s was %s while in use, so nothing more is written to it: %s\n",
                     file_.path().c_str(), describe(place), restored.error().message.c_str());
      }
      set_flow(Flow::kWritesFail);
      if (!sleep(kRetryInterval)) return false;
    }
  }

  Status copy_back(Place place) {
    if (place == Place::kTruncated) {
      return Error{
          "its contents are lost. Stop this node, delete the file, and start the node "
          "again (an acceptor with --join)"};
    }
    if (place == Place::kElsewhere && !options_.copy_if_renamed) {
      return Error{
          "a restart would not find it. Move it back, or set the node's 'directory' to "
          "its new place, and start the node again"};
    }
    std::optional<HeldFile> copy;
    Status swapped = swap([&]() -> Result<std::unique_ptr<Disk>> {
      Result<HeldFile> made = file_.copy_to_path();
      if (!made) return made.error();
      copy.emplace(std::move(made).value());
      Result<std::unique_ptr<Disk>> disk = options_.open();
      // Otherwise open() may have created an empty file.
      if (copy->locate() != Place::kAtPath) return Error{"its copy was removed, too"};
      return disk;
    });
    if (!swapped) return swapped;
    file_ = std::move(*copy);
    ++options_.health->files_rewritten;
    std::fprintf(stderr,
                 "warning: %s was %s while in use. It has been written again, and nothing is "
                 "lost; stop the node before you move or delete its files\n",
                 file_.path().c_str(), describe(place));
    return {};
  }

  const WatchOptions options_;
  HeldFile file_;  // watching thread only
  std::mutex ending_mutex_;
  std::condition_variable ended_;
  bool ending_ = false;
  std::thread thread_;
};

}  // namespace

Result<std::unique_ptr<Disk>> open_watched(WatchOptions options) {
  Result<std::unique_ptr<Disk>> disk = options.open();
  if (!disk) return disk;
  Result<HeldFile> file = HeldFile::open(disk.value()->name());
  if (!file) return file.error();
  auto watched = std::make_unique<WatchedDisk>(std::move(disk).value(), std::move(file).value(),
                                               std::move(options));
  if (Status started = watched->start_watching(); !started) return started.error();
  return std::unique_ptr<Disk>(std::move(watched));
}

}  // namespace annulus::recovery
