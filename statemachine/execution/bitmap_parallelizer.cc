// Execution mode `bitmap`: the parallelizer of "High Performance Recovery for Parallel State
// Machine Replication" (ICDCS 2017), section IV, as printed. Each worker has a sequence of batches
// (c_seq) and the union of their conflict bitmaps (c_map). A batch goes to the least loaded worker,
// or to all whose bitmaps meet its own: they meet, and one executes it. A batch is a section here.
//
// The bitmaps tell keys apart. Classes would not do: two batches of 50 commands nearly always have
// a class in common. But a class is in one worker's hands at a time (owned_service.h), so there is
// a latch for each, which a worker holds for one command.
#include <array>
#include <atomic>
#include <bit>
#include <mutex>
#include <string>
#include <utility>

#include "dataplane/defect.h"
#include "statemachine/execution/class_latches.h"
#include "statemachine/execution/conflict_bitmap.h"
#include "statemachine/execution/parallelizer.h"

namespace annulus::statemachine {
namespace {

struct Batch {
  // Written by the first worker before others know of it.
  Section* section = nullptr;
  OwnedService* service = nullptr;
  ConflictBitmap bitmap;
  std::uint32_t workers = 0;  // that have it in their sequences
  // Written by these.
  std::atomic<std::uint32_t> arrived{0};
  std::atomic<bool> executed{false};
  std::atomic<std::uint32_t> removed{0};
};

/// What a worker was given: the first worker appends, it removes. In mutual exclusion.
class Sequence {
 public:
  /// First worker only.
  bool meets(const ConflictBitmap& bitmap) {
    const std::lock_guard lock(mutex_);
    return bitmap_.meets(bitmap);
  }
  void append(Batch& batch) {
    const std::lock_guard lock(mutex_);
    const std::uint32_t size = size_.load(std::memory_order_relaxed);
    batches_[size] = &batch;
    bitmap_ |= batch.bitmap;
    size_.store(size + 1, std::memory_order_release);  // pairs with front's acquire
  }
  /// Any: of batches.
  std::uint32_t size() const { return size_.load(std::memory_order_relaxed); }

  /// Its worker only. Null: it is empty. No batch but this is touched without the mutex.
  Batch* front() {
    if (size_.load(std::memory_order_acquire) == 0) return nullptr;  // pairs with append's release
    const std::lock_guard lock(mutex_);
    return batches_[0];
  }
  void remove_front() {
    const std::lock_guard lock(mutex_);
    const std::uint32_t size = size_.load(std::memory_order_relaxed) - 1;
    bitmap_.clear();
    for (std::uint32_t i = 0; i < size; ++i) {
      batches_[i] = batches_[i + 1];
      bitmap_ |= batches_[i]->bitmap;
    }
    size_.store(size, std::memory_order_relaxed);
  }

 private:
  std::mutex mutex_;
  std::atomic<std::uint32_t> size_{0};
  std::array<Batch*, Section::kOpenMax> batches_{};  // c_seq
  ConflictBitmap bitmap_;                            // c_map
};

class BitmapWorker final : public dataplane::Stage {
 public:
  BitmapWorker(std::uint32_t owner, ClassLatches& latches)
      : owner_(owner), name_("worker" + std::to_string(owner + 1)), latches_(latches) {}

  const char* name() const override { return name_.c_str(); }
  Sequence& sequence() { return sequence_; }

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override {
    std::uint32_t work = 0;
    while (work < budget) {
      if (batch_ == nullptr) batch_ = sequence_.front();
      if (batch_ == nullptr) return {work, kNever};
      if (!go_on(*batch_, work)) break;
      sequence_.remove_front();
      arrived_ = executes_ = false;
      next_ = 0;
      // Pairs with the first worker's acquire: the state, the replies and the batch are its again.
      std::exchange(batch_, nullptr)->removed.fetch_add(1, std::memory_order_release);
    }
    return {work, now};
  }

 private:
  /// False: it has to wait for others. The last worker to come to a batch executes it.
  bool go_on(Batch& batch, std::uint32_t& work) {
    if (!arrived_) {
      arrived_ = true;
      // Both ways: what all of them executed before is seen by the one that executes this.
      const std::uint32_t others = batch.arrived.fetch_add(1, std::memory_order_acq_rel);
      executes_ = DEFECT(kRendezvousNotAwaited) ? others == 0 : others + 1 == batch.workers;
    }
    if (!executes_) return batch.executed.load(std::memory_order_acquire);  // pairs with the store
    for (; next_ < batch.section->count(); ++next_, ++work) {
      const Route& route = batch.section->route(next_);
      if (!latches_.try_take(route)) return false;
      batch.section->run(*batch.service, next_).execute(owner_);
      latches_.give_back(route);
    }
    batch.executed.store(true, std::memory_order_release);  // pairs with the load above
    return true;
  }

  const std::uint32_t owner_;
  const std::string name_;
  ClassLatches& latches_;
  Sequence sequence_;
  Batch* batch_ = nullptr;  // the first of the sequence, once it was looked at
  bool arrived_ = false;
  bool executes_ = false;
  std::uint32_t next_ = 0;  // command
};

class BitmapParallelizer final : public Parallelizer {
 public:
  explicit BitmapParallelizer(const ParallelizerOptions& options) {
    CHECK(options.workers > 1);
    for (std::uint32_t i = 1; i < options.workers; ++i) {
      workers_.push_back(std::make_unique<BitmapWorker>(i, latches_));
    }
  }

  std::vector<dataplane::Stage*> executors() override {
    std::vector<dataplane::Stage*> stages;
    for (const auto& worker : workers_) stages.push_back(worker.get());
    return stages;
  }

  void execute(Section& section, Domain& domain, std::span<const Command> commands) override {
    Batch& batch = batches_[section.slot()];
    batch.section = &section;
    batch.service = domain.service;
    batch.bitmap.clear();
    section.line_up_singly(commands);
    const std::uint32_t classes = domain.service->key_classes();
    for (std::uint32_t i = 0; i < section.count(); ++i) {
      footprint_.clear();
      domain.service->footprint(commands[section.plan(i).command].body, footprint_);
      batch.bitmap.add(section.route(i), footprint_, classes);
    }
    std::uint64_t chosen = 0;  // a bit for each worker
    std::size_t least = 0;
    for (std::size_t i = 0; i < workers_.size(); ++i) {
      Sequence& sequence = workers_[i]->sequence();
      if (sequence.meets(batch.bitmap)) chosen |= std::uint64_t{1} << i;
      if (sequence.size() < workers_[least]->sequence().size()) least = i;
    }
    if (chosen == 0) chosen = std::uint64_t{1} << least;
    batch.workers = static_cast<std::uint32_t>(std::popcount(chosen));
    batch.arrived.store(0, std::memory_order_relaxed);
    batch.executed.store(false, std::memory_order_relaxed);
    batch.removed.store(0, std::memory_order_relaxed);
    for (; chosen != 0; chosen &= chosen - 1) {
      workers_[static_cast<std::size_t>(std::countr_zero(chosen))]->sequence().append(batch);
    }
    ++runs_;
  }

  bool executed(const Section& section) override {
    const Batch& batch = batches_[section.slot()];
    return batch.removed.load(std::memory_order_acquire) == batch.workers;  // pairs with poll's
  }

 private:
  ClassLatches latches_;
  std::vector<std::unique_ptr<BitmapWorker>> workers_;
  std::array<Batch, Section::kOpenMax> batches_;
  Footprint footprint_;
};

}  // namespace

std::unique_ptr<Parallelizer> make_bitmap_parallelizer(const ParallelizerOptions& options) {
  return std::make_unique<BitmapParallelizer>(options);
}

}  // namespace annulus::statemachine
