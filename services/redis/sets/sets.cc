// The commands for sets. A member is an item with the member's ElementKey and an empty value. All
// sets are therefore in the same order, and so are the results of combining them.
#include <algorithm>
#include <array>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "services/redis/counts.h"
#include "services/redis/elements.h"
#include "services/redis/families.h"
#include "services/redis/move_growth.h"

namespace annulus::statemachine::kv::redis {
namespace {

void write_set_member(Output& reply, const Collection& set, std::uint64_t rank) {
  reply.bulk(element_in(set.at(rank).key));
}

/// A member that is there already is not written again, so that WATCH sees no change.
bool add_set_item(Collection& set, std::string_view key) {
  const Position position = set.search(key);
  if (!position.found) set.insert(position.rank, {key, {}});
  return !position.found;
}

void sadd(Call& call) {
  Collection* const set = call.open(1, KvType::kSet);
  if (set == nullptr) return;
  ElementKey key;
  std::uint64_t added = 0;
  for (std::size_t i = 2; i < call.size(); ++i) {
    added += add_set_item(*set, key.of(call[i])) ? 1 : 0;
  }
  if (added != 0) call.notify(kSetEvents, "sadd", call[1]);
  call.reply().count(added);
}

void srem(Call& call) {
  Collection* const set = call.open(1, KvType::kSet);
  if (set == nullptr) return;
  ElementKey key;
  std::uint64_t removed = 0;
  for (std::size_t i = 2; i < call.size(); ++i) removed += set->remove(key.of(call[i])) ? 1 : 0;
  if (removed != 0) call.notify(kSetEvents, "srem", call[1]);
  call.reply().count(removed);
}

void smove(Call& call) {
  Collection* const source = call.open(1, KvType::kSet);
  if (source == nullptr) return;
  if (source->empty()) return call.reply().integer(0);
  Collection* const destination = call.open(2, KvType::kSet);
  if (destination == nullptr) return;
  ElementKey key;
  const std::string_view member = key.of(call[3]);
  const Position position = source->search(member);
  if (position.found && source != destination) {
    source->erase(position.rank);
    call.notify(kSetEvents, "srem", call[1]);
    if (add_set_item(*destination, member)) call.notify(kSetEvents, "sadd", call[2]);
  }
  call.reply().integer(position.found ? 1 : 0);
}

void scard(Call& call) {
  if (const Collection* const set = call.open(1, KvType::kSet)) call.reply().count(set->size());
}

void write_memberships(Call& call, const Collection& set) {
  ElementKey key;
  for (std::size_t i = 2; i < call.size(); ++i) {
    call.reply().integer(set.search(key.of(call[i])).found ? 1 : 0);
  }
}

void sismember(Call& call) {
  if (const Collection* const set = call.open(1, KvType::kSet)) write_memberships(call, *set);
}

void smismember(Call& call) {
  const Collection* const set = call.open(1, KvType::kSet);
  if (set == nullptr) return;
  call.reply().array(call.size() - 2);
  write_memberships(call, *set);
}

void write_whole_set(Output& reply, const Collection& set) {
  reply.set(set.size());
  for (std::uint64_t rank = 0; rank < set.size() && !reply.overflowed(); ++rank) {
    write_set_member(reply, set, rank);
  }
}

void smembers(Call& call) {
  if (const Collection* const set = call.open(1, KvType::kSet)) write_whole_set(call.reply(), *set);
}

void pop_set_members(Call& call, Collection& set, std::uint64_t count) {
  Output& reply = call.reply();
  if (count >= set.size()) {
    write_whole_set(reply, set);
    if (!reply.overflowed() && !set.empty()) call.keys().remove(call[1]);
    return;
  }
  const std::vector<std::uint64_t> ranks = distinct_random_ranks(call, set.size(), count);
  reply.set(count);
  for (const std::uint64_t rank : ranks) {
    write_set_member(reply, set, rank);
    if (reply.overflowed()) return;
  }
  for (auto rank = ranks.rbegin(); rank != ranks.rend(); ++rank) set.erase(*rank);
}

void spop(Call& call) {
  if (call.size() > 3) return call.error(kSyntaxError);
  std::uint64_t count = 0;
  if (call.size() == 3 && !read_count(call, 2, 0, count, kNegativeCountError)) return;
  Collection* const set = call.open(1, KvType::kSet);
  if (set == nullptr) return;
  const std::uint64_t old_size = set->size();
  if (call.size() == 3) {
    pop_set_members(call, *set, count);
  } else if (set->empty()) {
    call.reply().null();
  } else {
    const std::uint64_t rank = call.random(set->size());
    write_set_member(call.reply(), *set, rank);
    if (!call.reply().overflowed()) set->erase(rank);
  }
  if (set->size() != old_size) call.notify(kSetEvents, "spop", call[1]);
}

void srandmember(Call& call) {
  if (call.size() > 3) return call.error(kSyntaxError);
  std::optional<RandomCount> count;
  if (call.size() == 3 && !(count = RandomCount::parse(call, {}))) return;
  const Collection* const set = call.open(1, KvType::kSet);
  if (set == nullptr) return;
  const auto write = [&](std::uint64_t rank) { write_set_member(call.reply(), *set, rank); };
  if (count) return count->reply(call, set->size(), write);
  set->empty() ? call.reply().null() : write(call.random(set->size()));
}

void sscan(Call& call) { scan_elements(call, KvType::kSet, {}, nullptr); }

enum class SetOperation : std::uint8_t { kIntersection, kUnion, kDifference };

/// The result of an operation on the sets that some arguments name. It is computed as it is read.
class SetCombination {
 public:
  explicit SetCombination(SetOperation operation) : operation_(operation) {}

  /// Opens the keys in the arguments from `first` to before `next`. Replies with an error if it
  /// returns false.
  bool open(Call& call, std::size_t first, std::size_t next) {
    std::set<const Collection*> seen;  // It is never iterated.
    for (std::size_t i = first; i < next; ++i) {
      // Each key that is opened takes memory until the command ends.
      if (!call.keys().type_of(call[i])) {
        is_empty_ |= operation_ == SetOperation::kIntersection ||
                     (operation_ == SetOperation::kDifference && i == first);
        continue;
      }
      const Collection* const set = call.open(i, KvType::kSet);
      if (set == nullptr) return false;
      is_empty_ |= operation_ == SetOperation::kDifference && !sets_.empty() && set == sets_[0];
      if (seen.insert(set).second) sets_.push_back(set);
    }
    if (operation_ == SetOperation::kIntersection) {
      std::stable_sort(sets_.begin(), sets_.end(),
                       [](const auto* a, const auto* b) { return a->size() < b->size(); });
    }
    return true;
  }

  /// Calls `visit(key)` for the items of the result in their order, while that returns true.
  template <typename Visit>
  void for_each(const Visit& visit) const {
    if (is_empty_ || sets_.empty()) return;
    is_merged() ? merge(visit) : filter_first(visit);
  }

 private:
  struct Cursor {
    const Collection* set;
    std::uint64_t rank;
    std::string_view key;
  };

  /// A difference is merged if that reads fewer items than searching all other sets would.
  bool is_merged() const {
    if (operation_ != SetOperation::kDifference) return operation_ == SetOperation::kUnion;
    std::uint64_t items = 0;
    for (const Collection* set : sets_) items += set->size();
    return items / sets_.size() < sets_[0]->size();
  }

  template <typename Visit>
  void filter_first(const Visit& visit) const {
    const bool must_be_found = operation_ == SetOperation::kIntersection;
    for (std::uint64_t rank = 0; rank < sets_[0]->size(); ++rank) {
      const std::string_view key = sets_[0]->at(rank).key;
      const bool is_kept = std::all_of(sets_.begin() + 1, sets_.end(), [&](const auto* other) {
        return other->search(key).found == must_be_found;
      });
      if (is_kept && !visit(key)) return;
    }
  }

  template <typename Visit>
  void merge(const Visit& visit) const {
    const auto is_later = [](const Cursor& a, const Cursor& b) { return a.key > b.key; };
    std::vector<Cursor> heap;
    heap.reserve(sets_.size());
    for (const Collection* set : sets_) heap.push_back({set, 0, set->at(0).key});
    std::make_heap(heap.begin(), heap.end(), is_later);
    bool is_repeated = false;  // Another set has had the key that comes next.
    while (!heap.empty()) {
      std::pop_heap(heap.begin(), heap.end(), is_later);
      Cursor& least = heap.back();
      const bool comes_again = heap.size() > 1 && heap.front().key == least.key;
      const bool is_kept =
          operation_ == SetOperation::kUnion || (!is_repeated && least.set == sets_[0]);
      if (!comes_again && is_kept && !visit(least.key)) return;
      is_repeated = comes_again;
      if (++least.rank == least.set->size()) {
        heap.pop_back();
        continue;
      }
      least.key = least.set->at(least.rank).key;
      std::push_heap(heap.begin(), heap.end(), is_later);
    }
  }

  SetOperation operation_;
  std::vector<const Collection*> sets_;  // They all differ, and none is empty.
  bool is_empty_ = false;                // The result is known to be empty.
};

template <SetOperation kOperation>
void write_combination(Call& call) {
  SetCombination result(kOperation);
  if (!result.open(call, 1, call.size())) return;
  Output& reply = call.reply();
  const std::size_t mark = reply.mark();
  std::uint64_t count = 0;
  result.for_each([&](std::string_view key) {
    reply.bulk(element_in(key));
    ++count;
    return !reply.overflowed();
  });
  reply.set_at(mark, count);
}

void store_set_result(Call& call, SetOperation operation) {
  SetCombination result(operation);
  if (!result.open(call, 2, call.size())) return;
  // The result is copied first, because the destination may be one of the sources.
  ItemBuffer members;
  result.for_each([&](std::string_view key) {
    members.add({key, {}});
    return Call::kNewKeyGrowth + members.weight() <= kUnboundedGrowth;
  });
  if (!members.empty() && !call.reserve(Call::kNewKeyGrowth + members.weight())) return;
  Collection& destination = call.keys().overwrite(call[1], KvType::kSet);
  destination.assign(members);
  call.notify(kSetEvents, call.command().name, call[1], EventStyle::kResult);
  call.reply().count(destination.size());
}

void sinterstore(Call& call) { store_set_result(call, SetOperation::kIntersection); }
void sunionstore(Call& call) { store_set_result(call, SetOperation::kUnion); }
void sdiffstore(Call& call) { store_set_result(call, SetOperation::kDifference); }

void sintercard(Call& call) {
  std::uint64_t key_count = 0;
  if (!read_count(call, 1, 1, key_count, kNoKeysCountedError)) return;
  if (key_count > call.size() - 2) {
    return call.error("ERR Number of keys can't be greater than number of args");
  }
  std::uint64_t limit = 0;  // 0: none
  for (std::size_t i = 2 + key_count; i < call.size(); i += 2) {
    if (!call.is(i, "limit") || i + 1 == call.size()) return call.error(kSyntaxError);
    if (!read_count(call, i + 1, 0, limit, "ERR LIMIT can't be negative")) return;
  }
  SetCombination result(SetOperation::kIntersection);
  if (!result.open(call, 2, 2 + key_count)) return;
  std::uint64_t count = 0;
  result.for_each([&](std::string_view /*key*/) { return ++count != limit; });
  call.reply().count(count);
}

void sintercard_keys(Arguments arguments, std::vector<Key>& keys) {
  add_counted_keys(arguments, 1, keys);
}

// clang-format off
constexpr auto kSetCommands = std::to_array<CommandInfo>({
    {"sadd", -3, kWrites | kDenyOom | kFast, kFirstKey, sadd, "1.0.0", "set",
     "Add members to a set, and return how many were new"},
    {"srem", -3, kWrites | kFast, kFirstKey, srem, "1.0.0", "set",
     "Remove members, and return how many existed"},
    {"smove", 4, kWrites | kFast | kRevealsContent | kStoresInLastKey, kFirstTwoKeys, smove,
     "1.0.0", "set", "Take a member out of one set and add it to another", move_growth},
    {"scard", 2, kReads | kFast | kHidesContent, kFirstKey, scard, "1.0.0", "set",
     "Count the members of a set"},
    {"sismember", 3, kReads | kFast | kHidesContent, kFirstKey, sismember, "1.0.0", "set",
     "Tell whether a set has a member"},
    {"smismember", -3, kReads | kFast, kFirstKey, smismember, "6.2.0", "set",
     "Tell for each of several members whether a set has it"},
    {"smembers", 2, kReads, kFirstKey, smembers, "1.0.0", "set",
     "List the members of a set"},
    {"spop", -2, kWrites | kFast | kRevealsContent, kFirstKey, spop, "1.0.0", "set",
     "Take members that are chosen at random"},
    {"srandmember", -2, kReads, kFirstKey, srandmember, "1.0.0", "set",
     "Return members that are chosen at random"},
    {"sscan", -3, kReads, kFirstKey, sscan, "2.8.0", "set",
     "List the members of a set, a few at a time"},
    {"sinter", -2, kReads, kOnlyKeys, write_combination<SetOperation::kIntersection>, "1.0.0",
     "set", "List the members that all of the sets have"},
    {"sunion", -2, kReads, kOnlyKeys, write_combination<SetOperation::kUnion>, "1.0.0",
     "set", "List the members that any of the sets has"},
    {"sdiff", -2, kReads, kOnlyKeys, write_combination<SetOperation::kDifference>, "1.0.0",
     "set", "List the members that only the first of the sets has"},
    {"sinterstore", -3, kWrites | kDenyOom | kStoresInFirstKey, kOnlyKeys, sinterstore, "1.0.0",
     "set", "Store the members that all of the sets have", unbounded_growth},
    {"sunionstore", -3, kWrites | kDenyOom | kStoresInFirstKey, kOnlyKeys, sunionstore, "1.0.0",
     "set", "Store the members that any of the sets has", unbounded_growth},
    {"sdiffstore", -3, kWrites | kDenyOom | kStoresInFirstKey, kOnlyKeys, sdiffstore, "1.0.0",
     "set", "Store the members that only the first of the sets has", unbounded_growth},
    {"sintercard", -3, kReads, kNoKeys, sintercard, "7.0.0", "set",
     "Count the members that all of the sets have", nullptr, sintercard_keys},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> set_commands() { return kSetCommands; }

}  // namespace annulus::statemachine::kv::redis
