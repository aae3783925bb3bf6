// The execution mode `graph`: the dependency graph of CBASE (Kotla and Dahlin, DSN 2004). The first
// worker compares each command with all that are not executed yet, and gives it to any other worker
// once those that it conflicts with are. Commands conflict if they touch a common key class, reads
// included, because only one worker may touch a class at a time.
#include <array>
#include <atomic>
#include <bit>

#include "statemachine/execution/parallelizers/parallelizer.h"
#include "statemachine/execution/parallelizers/task_source.h"

namespace annulus::statemachine {
namespace {

constexpr std::uint32_t kVerticesMax = 256;
/// A worker has so many commands at a time, so that the next is there when it is done with one.
constexpr std::uint32_t kAssignedMax = 8;

class VertexSet {
 public:
  void insert(std::uint32_t vertex) { words_[vertex / 64] |= std::uint64_t{1} << vertex % 64; }
  void erase(std::uint32_t vertex) { words_[vertex / 64] &= ~(std::uint64_t{1} << vertex % 64); }
  template <typename Visit>
  void for_each(Visit&& visit) const {
    for (std::uint32_t word = 0; word < words_.size(); ++word) {
      for (std::uint64_t left = words_[word]; left != 0; left &= left - 1) {
        visit(word * 64 + static_cast<std::uint32_t>(std::countr_zero(left)));
      }
    }
  }

 private:
  std::array<std::uint64_t, kVerticesMax / 64> words_{};
};

struct Vertex {
  ScheduledTask scheduled;
  std::uint32_t awaited = 0;  // earlier commands that it conflicts with
  VertexSet followers;
};

/// The vertices that one worker was given, in a ring.
struct Assignments {
  std::array<std::uint32_t, kAssignedMax> vertices{};
  std::uint64_t removed = 0;  // from the graph
  // Each is stored with release by one side, and loaded with acquire by the other.
  alignas(64) std::atomic<std::uint64_t> assigned{0};
  alignas(64) std::atomic<std::uint64_t> executed{0};
};

class GraphParallelizer final : public Parallelizer {
 public:
  explicit GraphParallelizer(const ParallelizerSetting& setting)
      : executors_(setting.executors),
        source_(setting.context, *executors_[0]),
        assignments_(executors_.size() - 1) {
    for (std::uint32_t vertex = 0; vertex < kVerticesMax; ++vertex) free_.push_back(vertex);
  }

  dataplane::PollResult poll(std::uint32_t worker, Nanos now) override {
    return worker == 0 ? schedule(now) : work(worker, now);
  }
  std::uint64_t finished() const override { return source_.finished(); }

 private:
  dataplane::PollResult schedule(Nanos now) {
    const std::uint64_t finished_before = source_.finished();
    std::uint32_t work = 0;
    for (Assignments& its : assignments_) {
      const std::uint64_t executed = its.executed.load(std::memory_order_acquire);
      for (; its.removed < executed; ++work) remove(its.vertices[its.removed++ % kAssignedMax]);
    }
    for (; !free_.empty() && source_.next(vertices_[free_.back()].scheduled); ++work) {
      insert(free_.back());
      free_.pop_back();
    }
    assign_ready();
    work += static_cast<std::uint32_t>(source_.finished() - finished_before);
    return {work, source_.end_turn() ? kNever : now};
  }

  void insert(std::uint32_t number) {
    Vertex& vertex = vertices_[number];
    vertex.followers = {};
    pending_.for_each([&](std::uint32_t other) {
      Vertex& earlier = vertices_[other];
      if (!earlier.scheduled.conflicts_with(vertex.scheduled)) return;
      earlier.followers.insert(number);
      ++vertex.awaited;
    });
    pending_.insert(number);
    if (vertex.awaited == 0) ready_[ready_end_++ % kVerticesMax] = number;
  }

  void remove(std::uint32_t number) {
    pending_.erase(number);
    vertices_[number].followers.for_each([this](std::uint32_t follower) {
      if (--vertices_[follower].awaited == 0) ready_[ready_end_++ % kVerticesMax] = follower;
    });
    source_.on_executed(vertices_[number].scheduled);
    free_.push_back(number);
  }

  /// Deals the ready commands to the workers in turn, as long as any has room.
  void assign_ready() {
    for (std::size_t full = 0; ready_first_ != ready_end_ && full < assignments_.size();) {
      Assignments& its = assignments_[turn_++ % assignments_.size()];
      const std::uint64_t assigned = its.assigned.load(std::memory_order_relaxed);
      full = assigned - its.removed == kAssignedMax ? full + 1 : 0;
      if (full != 0) continue;
      its.vertices[assigned % kAssignedMax] = ready_[ready_first_++ % kVerticesMax];
      its.assigned.store(assigned + 1, std::memory_order_release);
      executors_[0]->counters()[WorkerCounter::kSectionRuns].add();
    }
  }

  dataplane::PollResult work(std::uint32_t worker, Nanos now) {
    Assignments& its = assignments_[worker - 1];
    Executor& executor = *executors_[worker];
    std::uint64_t executed = its.executed.load(std::memory_order_relaxed);
    const CopyBudget copies;
    std::uint32_t work = 0;
    for (; work < kVerticesMax && executed < its.assigned.load(std::memory_order_acquire) &&
           executor.is_ready() && !copies.is_spent();
         ++work) {
      const ScheduledTask& scheduled = vertices_[its.vertices[executed % kAssignedMax]].scheduled;
      executor.select(*scheduled.descriptor);
      executor.add(scheduled.task);
      executor.flush();
      its.executed.store(++executed, std::memory_order_release);
    }
    return {work, executor.send() && !copies.is_spent() ? kNever : now};
  }

  const std::span<const std::unique_ptr<Executor>> executors_;
  TaskSource source_;
  std::vector<Assignments> assignments_;  // of all workers but the first
  std::uint64_t turn_ = 0;
  std::array<Vertex, kVerticesMax> vertices_;
  std::vector<std::uint32_t> free_;
  VertexSet pending_;
  std::array<std::uint32_t, kVerticesMax> ready_{};  // a queue of those that wait for no other
  std::uint64_t ready_first_ = 0;
  std::uint64_t ready_end_ = 0;
};

}  // namespace

std::unique_ptr<Parallelizer> make_graph_parallelizer(const ParallelizerSetting& setting) {
  return std::make_unique<GraphParallelizer>(setting);
}

}  // namespace annulus::statemachine
