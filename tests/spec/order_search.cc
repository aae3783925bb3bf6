// Offers Spin the steps of the order within the bounds of one search. It decides which steps are
// tried, but never whether one is allowed: every guard and every effect is in the specification.
#include "tests/spec/order_search.h"

#include <algorithm>
#include <array>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <new>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

#include "tests/spec/copies.h"
#include "tests/spec/guarantees.h"
#include "tests/spec/search.h"

unsigned char order_state[ORDER_STATE_BYTES];

namespace annulus::spec {
namespace {

using Byte = std::uint8_t;

/// docs/internals/checked.md explains these bounds.
struct Limits {
  int acceptors = bound("acceptors");
  int ballots = bound("ballots");
  int instances = bound("instances");
  int crashes = bound("crashes");
  int damages = bound("damages");
  int replacements = bound("replacements");  // of the last founder, by the acceptor after it
  int old_copies = bound("old_copies");      // of acceptor 0
  int fresh_copies = bound("fresh_copies");  // of acceptor 1
  bool reads = bound("reads") != 0;
  bool trims = bound("trims") != 0;
  /// Otherwise an acceptor learns a value only when a new configuration or a copy waits for that.
  bool learns = bound("learns") != 0 || trims;
  /// While the old copy waits, only the steps that it waits for are taken, in one fixed order.
  bool pauses = bound("pauses") != 0;

  int copied_acceptors() const { return fresh_copies != 0 ? 2 : std::min(old_copies, 1); }
};
const Limits limits;

struct SmallBounds {
  static constexpr int kAcceptors = 5;
  static constexpr int kBallots = 3;
  static constexpr int kInstances = 2;

  using Number = Byte;
  template <typename T>
  using ByAcceptor = std::array<T, kAcceptors>;
  template <typename T>
  using ByInstance = std::array<T, kInstances>;
  /// Ballots and epochs begin at 1, and a table has no entry for 0.
  template <typename T, int kCount>
  struct FromOne {
    std::array<T, kCount> entries{};
    auto& operator[](this auto& self, int number) { return self.entries[number - 1]; }
  };
  template <typename T>
  using ByBallot = FromOne<T, kBallots>;
  template <typename T>
  using ByEpoch = FromOne<T, 3>;

  /// A ballot proposes its own value, so the values of two ballots differ at every instance.
  struct Value {
    static constexpr Byte kNoop = 8;
    static constexpr Byte kReplaces = 16;
    Byte bits = 0;

    bool is_noop() const { return bits == kNoop; }
    bool follows(Byte epoch) const { return (bits & kReplaces) != 0 && epoch == 1; }
    static Byte members(Byte before) { return before ^ (3 << (limits.acceptors - 1)); }
    bool operator==(const Value&) const = default;
  };

  static bool keeps(const Rule& rule) {
    static const bool keeps_all = drops("") != 0;
    return keeps_all || drops(rule.name.data()) == 0;
  }
};

using SmallOrder = Order<SmallBounds>;
using SmallValue = SmallBounds::Value;

struct World {
  SmallOrder order;
  Read<SmallBounds> read;
  std::array<CopyCheck<SmallBounds>, 2> checks;  // of the acceptors 0 and 1
  SmallOrder::Log old_copy;
  bool has_old_copy = false;
  // These count the faults so far.
  Byte crashes = 0;
  Byte damages = 0;
  Byte old_copies = 0;
  Byte fresh_copies = 0;
  Byte guided = 0;  // how many steps of the guide are taken
};
static_assert(sizeof(World) <= ORDER_STATE_BYTES && alignof(World) == 1);
static_assert(std::has_unique_object_representations_v<World>, "Spin compares states as bytes");

World& world() { return *std::launder(reinterpret_cast<World*>(order_state)); }

// --- The moves. One that returns false has changed nothing.

struct Choice {
  Byte a;  // an acceptor
  Byte b;  // a ballot, or a copy
  Byte i;  // an instance
};

bool taken(Refusal why) { return why == kTaken; }

int leader_of(const SmallOrder& order, Byte b) {
  for (int a = 0; a < SmallBounds::kAcceptors; ++a) {
    if (order.acceptors[a].leads == b) return a;
  }
  return -1;
}

SmallOrder::Report report_of(const SmallOrder::Log& log, Byte for_lost) {
  SmallOrder::Report report{.below = log.accepted_below};
  for (Byte i = 0; i < report.below; ++i) {
    report.ballots[i] = log.slots[i].is_lost ? for_lost : log.slots[i].ballot;
  }
  return report;
}

/// The acceptor passes a lost instance off as empty if the guard lets it.
void answer_and_count(SmallOrder& order, Byte coordinator, Byte a, Byte b) {
  for (const Byte for_lost : {SmallOrder::kNone, SmallOrder::kUnknown}) {
    const SmallOrder::Report report = report_of(order.acceptors[a].log, for_lost);
    if (!taken(order.answer(a, b, report))) continue;
    order.count(coordinator, b, a, report);
    return;
  }
}

bool try_begin(World& w, Choice c) {
  if (leader_of(w.order, c.b) >= 0) return false;
  if (!taken(w.order.begin(c.a, c.b))) return false;
  answer_and_count(w.order, c.a, c.a, c.b);
  return true;
}

bool try_promise(World& w, Choice c) {
  return w.order.acceptors[c.a].promised < c.b && taken(w.order.promise(c.a, c.b));
}

bool try_sync(World& w, Choice c) {
  if (w.order.acceptors[c.a].promised == w.order.acceptors[c.a].log.promised) return false;
  w.order.sync(c.a);
  return true;
}

/// An answer counts at once, since a late answer is the same as a coordinator that acts late. More
/// answers than a majority add nothing, unless one of them lacks an instance.
bool try_answer(World& w, Choice c) {
  SmallOrder& order = w.order;
  const int coordinator = leader_of(order, c.b);
  if (coordinator < 0 || order.terms[c.b].has_proposed()) return false;
  if (order.acceptors[c.a].contributions[c.b].is_counted) return false;
  if (order.has_won(c.b) && w.damages == 0 && !limits.trims) return false;
  if (!taken(order.promise(c.a, c.b))) return false;
  if (SmallBounds::keeps(kSyncFirst)) order.sync(c.a);
  answer_and_count(order, coordinator, c.a, c.b);
  return true;
}

bool try_propose(World& w, Choice c, SmallValue value) {
  const int coordinator = leader_of(w.order, c.b);
  return coordinator >= 0 && c.i >= w.order.terms[c.b].next &&
         taken(w.order.propose(coordinator, c.b, c.i, value));
}

/// A ballot that is used again after a crash gets another command.
bool try_command(World& w, Choice c) {
  const bool may_repeat = w.crashes != 0 && !SmallBounds::keeps(kBallotOnce);
  return try_propose(w, c, {static_cast<Byte>(may_repeat ? c.b + 4 : c.b)});
}

bool try_change(World& w, Choice c) {
  const auto bits = static_cast<Byte>(SmallValue::kReplaces | c.b);
  return w.order.terms[c.b].epoch == 1 && try_propose(w, c, {bits});
}

bool try_noop(World& w, Choice c) {
  return leader_of(w.order, c.b) >= 0 && !w.order.is_empty_from(c.b, c.i) &&
         try_propose(w, c, {SmallValue::kNoop});
}

/// It proposes the value of the ballot `c.a + 1`.
bool try_recovered(World& w, Choice c) {
  const Byte earlier = c.a + 1;
  return w.order.was_proposed(earlier, c.i) && leader_of(w.order, c.b) >= 0 &&
         !w.order.is_empty_from(c.b, c.i) &&
         try_propose(w, c, w.order.terms[earlier].proposals[c.i]);
}

bool try_accept(World& w, Choice c) {
  return w.crashes < limits.crashes && w.order.acceptors[c.a].log.slots[c.i].ballot != c.b &&
         taken(w.order.accept(c.a, c.b, c.i));
}

/// A vote that is lost or never sent is the same as one that the coordinator does not count.
bool try_vote(World& w, Choice c) {
  SmallOrder& order = w.order;
  if (!order.was_proposed(c.b, c.i)) return false;
  const SmallOrder::Acceptor& self = order.acceptors[c.a];
  const SmallOrder::Slot& slot = self.log.slots[c.i];
  const bool is_held = slot.ballot == c.b && !slot.is_lost && self.log.promised == c.b;
  const bool is_wanted = leader_of(order, c.b) >= 0 && c.i >= order.terms[c.b].decided_below &&
                         !self.contributions[c.b].votes[c.i];
  if ((is_held && !is_wanted) || !taken(order.accept(c.a, c.b, c.i))) return false;
  if (SmallBounds::keeps(kSyncFirst)) order.sync(c.a);
  order.vote(c.a, c.b, c.i);
  return true;
}

bool try_decide(World& w, Choice c) {
  const Byte b = w.order.acceptors[c.a].leads;
  return b != SmallOrder::kNone && taken(w.order.decide(c.a, b));
}

bool try_conclude(World& w, Choice c) { return taken(w.order.conclude(c.b)); }

bool is_awaited(const World& w, Byte a) {
  const SmallOrder::Log& log = w.order.acceptors[a].log;
  return log.chosen_below < std::max({w.order.configurations[log.epoch].from,
                                      w.checks[0].target_below, w.checks[1].target_below});
}

bool try_fetch(World& w, Choice c) {
  const SmallOrder::Log& log = w.order.acceptors[c.a].log;
  if (c.i < log.chosen_below) return false;
  if (limits.learns) return taken(w.order.fetch(c.a, c.b, c.i));
  if (c.i != log.chosen_below || !is_awaited(w, c.a)) return false;
  return taken(w.order.fetch(c.a, c.b, c.i)) && (w.order.learn(c.a), true);
}

bool try_learn(World& w, Choice c) {
  if (w.order.acceptors[c.a].log.chosen_below == limits.instances) return false;
  return (limits.learns || is_awaited(w, c.a)) && taken(w.order.learn(c.a));
}

bool try_adopt(World& w, Choice c) {
  if (!taken(w.order.adopt(c.a, 2))) return false;
  if (c.a < w.checks.size()) w.checks[c.a] = {};
  return true;
}

bool try_checkpoint(World& w, Choice /*unused*/) { return taken(w.order.checkpoint()); }

bool try_trim(World& w, Choice c) { return taken(w.order.trim(c.a)); }

bool try_crash(World& w, Choice c) {
  if (w.crashes == limits.crashes) return false;
  ++w.crashes;
  w.order.restart(c.a, 0);
  if (c.a < w.checks.size()) w.checks[c.a] = {};
  return true;
}

bool try_forget(World& w, Choice c) { return taken(w.order.forget(c.a)); }

bool try_damage(World& w, Choice c) {
  const SmallOrder::Slot& slot = w.order.acceptors[c.a].log.slots[c.i];
  if (w.damages == limits.damages || slot.ballot == SmallOrder::kNone) return false;
  ++w.damages;
  w.order.damage(c.a, c.i);
  return true;
}

bool try_copy(World& w, Choice /*unused*/) {
  if (w.has_old_copy || w.old_copies == limits.old_copies) return false;
  w.has_old_copy = true;
  w.old_copy = w.order.acceptors[0].log;
  return true;
}

bool try_put_back(World& w, Choice /*unused*/) {
  if (!std::exchange(w.has_old_copy, false)) return false;
  ++w.old_copies;
  w.checks[0].start(w.order, 0, std::exchange(w.old_copy, {}));
  w.checks[1].miss(0);
  return true;
}

bool try_move(World& w, Choice /*unused*/) {
  if (w.fresh_copies == limits.fresh_copies) return false;
  ++w.fresh_copies;
  w.checks[1].start(w.order, 1, SmallOrder::Log(w.order.acceptors[1].log));
  return true;
}

bool try_hear(World& w, Choice c) { return taken(w.checks[c.b - 1].hear(w.order, c.b - 1, c.a)); }

bool try_confirm(World& w, Choice c) {
  auto& check = w.checks[c.b - 1];
  return !check.peers[c.a].stores_target && taken(check.confirm(w.order, c.b - 1, c.a));
}

bool try_resume(World& w, Choice c) { return taken(w.checks[c.a].resume(w.order, c.a)); }

/// The replica knows the configuration `c.b`.
bool try_read(World& w, Choice c) {
  return w.order.decided_below != 0 && taken(w.read.arrive(w.order, c.b));
}

bool try_report(World& w, Choice c) { return taken(w.read.answer(w.order, c.a)); }

// --- The list of moves

/// The values that an argument of a step takes, and its name in a replay.
struct Range {
  int count = 1;
  const char* label = nullptr;
};

struct Move {
  const char* name;
  bool (*take)(World&, Choice);
  Choice choice;
  std::array<const char*, 3> labels;
};
std::array<Move, 512> moves;
int move_count = 0;

void offer(const char* name, bool (*take)(World&, Choice), Range as = {}, Range bs = {},
           Range is = {}) {
  for (Byte b = 1; b <= bs.count; ++b) {
    for (Byte i = 0; i < is.count; ++i) {
      for (Byte a = 0; a < as.count; ++a) {
        moves.at(++move_count) = {name, take, {a, b, i}, {as.label, bs.label, is.label}};
      }
    }
  }
}

/// The search is depth first, so it finds a fault sooner if steps that make progress come first.
void offer_all() {
  const Range acceptor{limits.acceptors + limits.replacements, "acceptor"};
  const Range ballot{limits.ballots, "ballot"};
  const Range instance{limits.instances, "instance"};
  const Range copy{limits.copied_acceptors(), "to copy number"};
  offer("decide", try_decide, acceptor);
  offer("conclude", try_conclude, {}, ballot);
  offer("read", try_read, {limits.reads}, {1 + limits.replacements, "epoch"});
  offer("report", try_report, acceptor, {limits.reads});
  offer("resume", try_resume, {copy.count, "acceptor"});
  offer("adopt", try_adopt, acceptor, {limits.replacements});
  offer("learn", try_learn, acceptor);
  offer("fetch", try_fetch, acceptor, ballot, instance);
  offer("vote", try_vote, acceptor, ballot, instance);
  offer("change", try_change, {limits.replacements}, ballot, instance);
  offer("command", try_command, {}, ballot, instance);
  offer("repeat", try_recovered, {ballot.count}, ballot, instance);
  offer("no-op", try_noop, {}, ballot, instance);
  offer("answer", try_answer, acceptor, ballot);
  offer("begin", try_begin, acceptor, ballot);
  offer("promise", try_promise, acceptor, ballot);
  offer("accept", try_accept, acceptor, ballot, instance);
  offer("sync", try_sync, acceptor);
  offer("checkpoint", try_checkpoint, {limits.trims});
  offer("trim", try_trim, acceptor, {limits.trims});
  offer("crash", try_crash, acceptor);
  offer("forget", try_forget, {1, "acceptor"});
  offer("damage", try_damage, acceptor, {}, instance);
  offer("copy", try_copy, {1, "acceptor"});
  offer("put-back", try_put_back, {1, "acceptor"});
  offer("move", try_move);
  offer("describe", try_hear, acceptor, copy);
  offer("confirm", try_confirm, acceptor, copy);
}

/// A guide names the first steps of a run, but not their arguments. It leads a search that drops a
/// rule to a fault that lies too deep to be found in seconds.
std::vector<std::string_view> read_guide() {
  std::vector<std::string_view> names;
  for (std::string_view rest = setting("guide"); !rest.empty();) {
    names.push_back(rest.substr(0, rest.find(',')));
    rest.remove_prefix(std::min(rest.size(), names.back().size() + 1));
  }
  return names;
}
const std::vector<std::string_view> guide = read_guide();

bool is_paused(const World& w) { return limits.pauses && w.order.acceptors[0].is_copy; }

bool is_offered(const World& w, const Move& move) {
  if (w.guided < guide.size()) return guide[w.guided] == move.name;
  if (!is_paused(w)) return true;
  return std::ranges::contains(std::array{try_hear, try_confirm, try_resume, try_learn, try_fetch},
                               move.take);
}

// --- States that differ in nothing that matters become equal

/// Drops what no guard will read again. Once no crash is left, every promise is as good as synced.
void forget_the_past(World& w) {
  SmallOrder& order = w.order;
  const bool gives_index = limits.reads || limits.copied_acceptors() != 0;
  for (Byte b = 1; b <= limits.ballots; ++b) {
    SmallOrder::Term& term = order.terms[b];
    const bool is_over = leader_of(order, b) < 0;
    if (is_over) term.decided_below = term.from;
    for (SmallOrder::Acceptor& acceptor : order.acceptors) {
      SmallOrder::Contribution& given = acceptor.contributions[b];
      if (is_over) given.votes = {};
      for (Byte i = 0; i < term.decided_below; ++i) given.votes[i] = false;
      if (!is_over && (term.next < limits.instances || gives_index)) continue;
      given.is_counted = false;
      given.report = {};
    }
  }
  if (w.crashes < limits.crashes) return;
  for (Byte a = 0; a < SmallBounds::kAcceptors; ++a) order.sync(a);
}

/// A replay prints the acceptors under their first numbers.
std::array<int, SmallBounds::kAcceptors> first_numbers{0, 1, 2, 3, 4};

/// Sorts the acceptors that play no special part, so that Spin visits one of their permutations.
void sort_acceptors(World& w) {
  const auto parts = [&](int a) {
    return std::tie(w.order.acceptors[a], w.read.answers[a], w.checks[0].peers[a],
                    w.checks[1].peers[a], first_numbers[a]);
  };
  const auto is_before = [&](int a, int other) {
    int order = 0;
    const auto compare = [&](const auto& table) {
      if (order == 0) order = std::memcmp(&table[a], &table[other], sizeof(table[a]));
    };
    compare(w.order.acceptors);
    compare(w.read.answers);
    compare(w.checks[0].peers);
    compare(w.checks[1].peers);
    return order > 0;
  };
  const int first = limits.copied_acceptors();
  for (int next = first + 1; next < limits.acceptors - limits.replacements; ++next) {
    for (int a = next; a > first && is_before(a, a - 1); --a) {
      auto one = parts(a);
      auto other = parts(a - 1);
      one.swap(other);
    }
  }
}

}  // namespace
}  // namespace annulus::spec

using namespace annulus::spec;

void order_begin() {
  if (limits.acceptors + limits.replacements > SmallBounds::kAcceptors ||
      limits.ballots > SmallBounds::kBallots || limits.instances > SmallBounds::kInstances) {
    std::puts("the bounds are larger than SmallBounds in order_search.cc");
    std::exit(2);
  }
  new (order_state) World();
  world().order.found((1 << limits.acceptors) - 1, 0);
  if (move_count == 0) offer_all();
}

int order_move_after(int move) {
  if (move != 0 && is_paused(world())) return 0;
  World trial = world();
  while (++move <= move_count) {
    if (!is_offered(trial, moves[move]) || !moves[move].take(trial, moves[move].choice)) continue;
    if (std::memcmp(&trial, &world(), sizeof(World)) != 0) return move;
  }
  return 0;
}

void order_take(int move) {
  const auto& [name, take, choice, labels] = moves[move];
  if (note_step(name) != 0) {
    const std::array<int, 3> arguments{first_numbers[choice.a], choice.b, choice.i};
    for (std::size_t n = 0; n < labels.size(); ++n) {
      if (labels[n] != nullptr) std::printf(", %s %d", labels[n], arguments[n]);
    }
  }
  take(world(), choice);
  if (world().guided < guide.size()) ++world().guided;
  forget_the_past(world());
  sort_acceptors(world());
}

int order_values_agree() { return values_agree(world().order); }
int order_no_value_is_lost() { return no_value_is_lost(world().order); }
int order_read_is_linearizable() { return read_is_linearizable(world().order, world().read); }
int order_decisions_rank_highest() { return decisions_rank_highest(world().order); }
