// Execution mode `graph`: the dependency graph of CBASE (Kotla and Dahlin, DSN 2004). Each command
// is compared with all that are not executed yet, and runs on any worker once those that it
// conflicts with have. The first worker keeps the graph, and executes nothing itself.
//
// Commands conflict if they touch a common key class, reads included: a class is in one worker's
// hands at a time (owned_service.h). Finer conflicts would need a lock for each class, and gain
// nothing: of a few hundred commands in the graph, hardly any wait for one of their class alone.
#include <array>
#include <bit>

#include "dataplane/defect.h"
#include "statemachine/execution/parallelizer.h"

namespace annulus::statemachine {
namespace {

static_assert(Section::kCommandsMax == 64);  // bits of a word

/// A command by its section's slot and its place in there.
enum class Vertex : std::uint16_t {};
constexpr std::uint32_t kVerticesMax = Section::kOpenMax * Section::kCommandsMax;
constexpr Vertex vertex_of(std::uint32_t slot, std::uint32_t i) {
  return Vertex{static_cast<std::uint16_t>(slot * Section::kCommandsMax + i)};
}
constexpr std::uint32_t slot_of(Vertex vertex) {
  return static_cast<std::uint32_t>(vertex) / Section::kCommandsMax;
}
constexpr std::uint64_t bit_of(Vertex vertex) {
  return std::uint64_t{1} << static_cast<std::uint32_t>(vertex) % Section::kCommandsMax;
}

class GraphParallelizer final : public Parallelizer {
 public:
  explicit GraphParallelizer(const ParallelizerOptions& options) {
    CHECK(options.workers > 1);
    for (std::uint32_t i = 1; i < options.workers; ++i) {
      hands_.push_back({std::make_unique<Executor>(i, kInHandMax)});
    }
  }

  std::vector<dataplane::Stage*> executors() override {
    std::vector<dataplane::Stage*> stages;
    for (const Hand& hand : hands_) stages.push_back(hand.executor.get());
    return stages;
  }

  void execute(Section& section, Domain& domain, std::span<const Command> batch) override {
    const std::uint32_t slot = section.slot();
    section.line_up_singly(batch);
    for (std::uint32_t i = 0; i < section.count(); ++i) {
      const Route& route = section.route(i);
      const Vertex vertex = vertex_of(slot, i);
      Node& node = nodes_[static_cast<std::size_t>(vertex)];
      node.service = domain.service;
      node.first_class = route.first_class;
      node.last_class = route.last_class;
      node.run = section.run(*domain.service, i);
      insert(vertex, node);
    }
    hand_out();
  }

  bool executed(const Section& section) override {
    for (Hand& hand : hands_) {
      for (; hand.removed < hand.given && hand.executor->done(hand.removed + 1); ++hand.removed) {
        remove(hand.vertices[hand.removed % kInHandMax]);
      }
    }
    hand_out();
    return pending_[section.slot()] == 0;
  }

 private:
  /// Commands that a worker has at a time: the next is there when it is done with one.
  static constexpr std::uint32_t kInHandMax = 8;

  struct Node {
    const OwnedService* service;
    std::uint32_t first_class;
    std::uint32_t last_class;
    std::uint32_t awaited;  // earlier ones that it conflicts with, and that are not executed
    OwnedRun run;
    std::array<std::uint64_t, Section::kOpenMax> followers{};  // by slot: a bit for each
  };
  struct Hand {
    std::unique_ptr<Executor> executor;
    std::uint64_t given = 0;
    std::uint64_t removed = 0;
    std::array<Vertex, kInHandMax> vertices{};
  };

  static bool conflict(const Node& a, const Node& b) {
    return a.service == b.service && a.first_class <= b.last_class && b.first_class <= a.last_class;
  }

  void insert(Vertex vertex, Node& node) {
    const std::uint32_t slot = slot_of(vertex);
    node.awaited = 0;
    for (std::uint32_t other_slot = 0; other_slot < Section::kOpenMax; ++other_slot) {
      if (DEFECT(kGraphEdgeForgotten) && other_slot != slot) continue;
      for (std::uint64_t left = pending_[other_slot]; left != 0; left &= left - 1) {
        const Vertex other =
            vertex_of(other_slot, static_cast<std::uint32_t>(std::countr_zero(left)));
        Node& earlier = nodes_[static_cast<std::size_t>(other)];
        if (!conflict(earlier, node)) continue;
        earlier.followers[slot] |= bit_of(vertex);
        ++node.awaited;
      }
    }
    pending_[slot] |= bit_of(vertex);
    if (node.awaited == 0) ready_[ready_next_++ % kVerticesMax] = vertex;
  }

  void remove(Vertex vertex) {
    pending_[slot_of(vertex)] &= ~bit_of(vertex);
    auto& followers = nodes_[static_cast<std::size_t>(vertex)].followers;
    for (std::uint32_t slot = 0; slot < Section::kOpenMax; ++slot) {
      for (; followers[slot] != 0; followers[slot] &= followers[slot] - 1) {
        const Vertex follower =
            vertex_of(slot, static_cast<std::uint32_t>(std::countr_zero(followers[slot])));
        if (--nodes_[static_cast<std::size_t>(follower)].awaited != 0) continue;
        ready_[ready_next_++ % kVerticesMax] = follower;
      }
    }
  }

  /// To the workers in turn, as long as any has room.
  void hand_out() {
    for (std::uint32_t full = 0; ready_first_ != ready_next_ && full < hands_.size();) {
      Hand& hand = hands_[turn_];
      turn_ = turn_ + 1 == hands_.size() ? 0 : turn_ + 1;
      if (hand.given - hand.removed == kInHandMax) {
        ++full;
        continue;
      }
      full = 0;
      const Vertex vertex = ready_[ready_first_++ % kVerticesMax];
      hand.vertices[hand.given++ % kInHandMax] = vertex;
      hand.executor->hand_over(nodes_[static_cast<std::size_t>(vertex)].run);
      ++runs_;
    }
  }

  std::vector<Hand> hands_;
  std::uint32_t turn_ = 0;  // whose it is to get a command
  std::array<Node, kVerticesMax> nodes_{};
  std::array<std::uint64_t, Section::kOpenMax> pending_{};  // by slot: a bit for each not executed
  std::array<Vertex, kVerticesMax> ready_;  // a queue of those that wait for no other
  std::uint64_t ready_first_ = 0;
  std::uint64_t ready_next_ = 0;
};

}  // namespace

std::unique_ptr<Parallelizer> make_graph_parallelizer(const ParallelizerOptions& options) {
  return std::make_unique<GraphParallelizer>(options);
}

}  // namespace annulus::statemachine
