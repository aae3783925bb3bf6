// The execution mode `bitmap`: the scheduler of "High Performance Recovery for Parallel State
// Machine Replication" (ICDCS 2017), section IV. Each worker has a sequence of batches (c_seq) and
// the union of their conflict bitmaps (c_map). A batch goes to the least loaded worker, or to all
// whose bitmaps overlap its own; these meet, and one executes it. The bitmaps tell keys apart, but
// only one worker may touch a class at a time, so each command also takes a latch on its class.
#include <array>
#include <atomic>
#include <bit>
#include <mutex>
#include <utility>

#include "statemachine/execution/parallelizers/conflict_bitmap.h"
#include "statemachine/execution/parallelizers/parallelizer.h"
#include "statemachine/execution/parallelizers/task_source.h"
#include "statemachine/execution/worker/class_latches.h"

namespace annulus::statemachine {
namespace {

/// Larger batches are cut into pieces of this size, since their bitmaps would nearly always
/// overlap.
constexpr std::uint32_t kBitmapBatchTasksMax = 64;
constexpr std::uint32_t kBitmapBatchesMax = 32;

struct BitmapBatch {
  // The first worker writes these before it appends the batch to any sequence.
  std::array<ScheduledTask, kBitmapBatchTasksMax> tasks;
  std::uint32_t count = 0;
  ConflictBitmap bitmap;
  std::uint32_t workers = 0;  // that have it in their sequences
  bool is_reported = false;   // to the TaskSource, as executed
  // These workers write the rest.
  std::atomic<std::uint32_t> arrived{0};
  std::atomic<bool> executed{false};
  std::atomic<std::uint32_t> removed{0};
};

/// The batches of one worker. The first worker appends, and that worker removes.
class Sequence {
 public:
  bool overlaps(const ConflictBitmap& bitmap) {
    const std::lock_guard lock(mutex_);
    return bitmap_.meets(bitmap);
  }
  void append(BitmapBatch& batch) {
    const std::lock_guard lock(mutex_);
    batches_[size()] = &batch;
    bitmap_ |= batch.bitmap;
    size_.store(size() + 1, std::memory_order_relaxed);
  }
  /// Only a hint without the mutex.
  std::uint32_t size() const { return size_.load(std::memory_order_relaxed); }

  BitmapBatch* front() {
    if (size() == 0) return nullptr;
    const std::lock_guard lock(mutex_);
    return batches_[0];
  }
  void remove_front() {
    const std::lock_guard lock(mutex_);
    size_.store(size() - 1, std::memory_order_relaxed);
    bitmap_.clear();
    for (std::uint32_t i = 0; i < size(); ++i) {
      batches_[i] = batches_[i + 1];
      bitmap_ |= batches_[i]->bitmap;
    }
  }

 private:
  std::mutex mutex_;
  std::atomic<std::uint32_t> size_{0};
  std::array<BitmapBatch*, kBitmapBatchesMax> batches_{};
  ConflictBitmap bitmap_;
};

class BitmapWorker {
 public:
  BitmapWorker(Executor& executor, const TaskSource& source, ClassLatches& latches)
      : executor_(executor), source_(source), latches_(latches) {}

  Sequence& sequence() { return sequence_; }

  dataplane::PollResult poll(Nanos now) {
    const CopyBudget copies;
    std::uint32_t work = 0;
    while (work < 4 * kBitmapBatchTasksMax && executor_.is_ready()) {
      if (batch_ == nullptr) batch_ = sequence_.front();
      if (batch_ == nullptr || !advance(*batch_, copies, work)) break;
      sequence_.remove_front();
      has_arrived_ = executes_ = false;
      next_task_ = 0;
      ++work;
      // Pairs with BitmapParallelizer::schedule(), which may then use the batch again.
      std::exchange(batch_, nullptr)->removed.fetch_add(1, std::memory_order_release);
    }
    return {work, executor_.send() && sequence_.size() == 0 ? kNever : now};
  }

 private:
  /// The last worker to arrive at a batch executes it. Returns false if it has to wait for others.
  bool advance(BitmapBatch& batch, const CopyBudget& copies, std::uint32_t& work) {
    if (!std::exchange(has_arrived_, true)) {
      // The executing worker sees what all the others did before they arrived.
      const std::uint32_t others = batch.arrived.fetch_add(1, std::memory_order_acq_rel);
      executes_ = others + 1 == batch.workers;
    }
    if (!executes_) return batch.executed.load(std::memory_order_acquire);  // pairs with the store
    executor_.select(*batch.tasks[0].descriptor);
    for (; next_task_ < batch.count; ++next_task_, ++work) {
      const ScheduledTask& scheduled = batch.tasks[next_task_];
      const KeyClasses classes{raw(scheduled.first), raw(scheduled.last)};
      if (copies.is_spent() || !source_.may_execute(scheduled) || !latches_.try_take(classes))
        return false;
      executor_.add(scheduled.task);
      executor_.flush();
      latches_.give_back(classes);
    }
    batch.executed.store(true, std::memory_order_release);
    return true;
  }

  Executor& executor_;
  const TaskSource& source_;
  ClassLatches& latches_;
  Sequence sequence_;
  BitmapBatch* batch_ = nullptr;  // the first of the sequence, once it has been looked at
  bool has_arrived_ = false;
  bool executes_ = false;
  std::uint32_t next_task_ = 0;
};

class BitmapParallelizer final : public Parallelizer {
 public:
  explicit BitmapParallelizer(const ParallelizerSetting& setting)
      : first_executor_(*setting.executors[0]),
        services_(setting.context.services),
        source_(setting.context, first_executor_) {
    for (const auto& executor : setting.executors.subspan(1)) {
      workers_.push_back(std::make_unique<BitmapWorker>(*executor, source_, latches_));
    }
  }

  dataplane::PollResult poll(std::uint32_t worker, Nanos now) override {
    return worker == 0 ? schedule(now) : workers_[worker - 1]->poll(now);
  }
  std::uint64_t finished() const override { return source_.finished(); }

 private:
  dataplane::PollResult schedule(Nanos now) {
    const std::uint64_t before = source_.finished() + first_ + end_;
    std::uint32_t reported = 0;
    for (std::uint64_t i = first_; i != end_; ++i) {
      BitmapBatch& batch = batches_[i % kBitmapBatchesMax];
      if (batch.is_reported || batch.removed.load(std::memory_order_acquire) != batch.workers)
        continue;
      for (std::uint32_t task = 0; task < batch.count; ++task)
        source_.on_executed(batch.tasks[task]);
      batch.is_reported = true;
      ++reported;
    }
    while (first_ != end_ && batches_[first_ % kBitmapBatchesMax].is_reported) ++first_;
    while (end_ - first_ < kBitmapBatchesMax && fill(batches_[end_ % kBitmapBatchesMax])) {
      assign(batches_[end_++ % kBitmapBatchesMax]);
    }
    const auto work = static_cast<std::uint32_t>(source_.finished() + first_ + end_ - before);
    return {work + reported, source_.end_turn() ? kNever : now};
  }

  bool fill(BitmapBatch& batch) {
    if (!source_.next(batch.tasks[0])) return false;
    batch.bitmap.clear();
    batch.count = 0;
    do {
      add_conflicts(batch.tasks[batch.count++], batch.bitmap);
    } while (batch.count < kBitmapBatchTasksMax &&
             source_.next_of_same_descriptor(batch.tasks[batch.count]));
    return true;
  }

  /// Only a plain command of a service with classes conflicts by key. Others take whole classes.
  void add_conflicts(const ScheduledTask& scheduled, ConflictBitmap& bitmap) {
    const std::uint8_t id = service_of(scheduled.first);
    if (id != service_of(scheduled.last)) return bitmap.set_all();
    Service* const service = id < services_.size() ? services_[id] : nullptr;
    const bool has_classes = service != nullptr && service->owned() != nullptr;
    const Task& task = scheduled.task;
    footprint_.clear();
    if (has_classes && task.shared == nullptr && task.header != nullptr &&
        task.header->service == id) {
      service->footprint(task.command().body, footprint_);
    }
    bitmap.add({key_class_of(scheduled.first), key_class_of(scheduled.last)}, footprint_,
               has_classes ? service->key_classes() : 1);
  }

  void assign(BitmapBatch& batch) {
    std::uint64_t chosen = 0;  // a bit for each worker
    std::size_t least_loaded = 0;
    for (std::size_t i = 0; i < workers_.size(); ++i) {
      Sequence& sequence = workers_[i]->sequence();
      if (sequence.overlaps(batch.bitmap)) chosen |= std::uint64_t{1} << i;
      if (sequence.size() < workers_[least_loaded]->sequence().size()) least_loaded = i;
    }
    if (chosen == 0) chosen = std::uint64_t{1} << least_loaded;
    batch.workers = static_cast<std::uint32_t>(std::popcount(chosen));
    batch.is_reported = false;
    batch.arrived.store(0, std::memory_order_relaxed);
    batch.executed.store(false, std::memory_order_relaxed);
    batch.removed.store(0, std::memory_order_relaxed);
    for (; chosen != 0; chosen &= chosen - 1) {
      workers_[static_cast<std::size_t>(std::countr_zero(chosen))]->sequence().append(batch);
    }
    first_executor_.counters()[WorkerCounter::kSectionRuns].add();
  }

  Executor& first_executor_;
  const std::vector<Service*>& services_;
  TaskSource source_;
  ClassLatches latches_;
  std::vector<std::unique_ptr<BitmapWorker>> workers_;  // all but the first
  std::array<BitmapBatch, kBitmapBatchesMax> batches_;  // a ring
  std::uint64_t first_ = 0;
  std::uint64_t end_ = 0;
  Footprint footprint_;
};

}  // namespace

std::unique_ptr<Parallelizer> make_bitmap_parallelizer(const ParallelizerSetting& setting) {
  return std::make_unique<BitmapParallelizer>(setting);
}

}  // namespace annulus::statemachine
