// The model of Redis's lists, sets, hashes and sorted sets.
#include <algorithm>

#include "tests/history/redis_state.h"

namespace annulus::history::redis {
namespace {

/// The ranks between two indexes, which count from the end if they are negative.
struct Ranks {
  Ranks(const Call& call, std::size_t index, std::size_t elements) {
    const auto size = static_cast<std::int64_t>(elements);
    const auto resolve = [size](std::int64_t at) { return at < 0 ? at + size : at; };
    first = std::clamp<std::int64_t>(resolve(call.number(index)), 0, size);
    next = std::clamp<std::int64_t>(resolve(call.number(index + 1)) + 1, first, size);
  }

  std::int64_t first;
  std::int64_t next;
};

/// Returns the reply that the client saw if it has the same parts in another order. Each part is
/// `bulks_per_part` bulk strings without line breaks.
std::string in_any_order(const Call& call, Words parts, std::size_t bulks_per_part) {
  std::string reply = "*" + std::to_string(bulks_per_part * parts.size()) + "\r\n";
  Words seen;
  std::size_t lines = 0;
  for (const char byte : call.seen.substr(std::min(reply.size(), call.seen.size()))) {
    if (lines == 2 * bulks_per_part * seen.size()) seen.emplace_back();
    seen.back() += byte;
    lines += byte == '\n' ? 1 : 0;
  }
  Words sorted = seen;
  std::ranges::sort(sorted);
  std::ranges::sort(parts);
  for (const std::string& part : sorted == parts ? seen : parts) reply += part;
  return reply;
}

template <typename Type>
std::string count_elements(Call& /*call*/, Type& collection) {
  return integer(collection.size());
}

template <typename Container>
std::string remove_named(Call& call, Container& container) {
  std::size_t removed = 0;
  for (std::size_t i = 2; i < call.size(); ++i) removed += container.erase(call[i]);
  if (removed != 0) call.notify(call[0]);
  return integer(removed);
}

/// Pops from the first key that has elements. A client that has waited ignores other types.
template <typename Type, std::string (*kPop)(const std::string& key, Type&)>
std::string pop_or_block(Call& call) {
  for (std::size_t i = 1; i + 1 < call.size(); ++i) {
    Type* const collection = call.open<Type>(i);
    if (collection == nullptr && !call.has_waited) return kWrongType;
    if (collection == nullptr || collection->empty()) continue;
    call.notify(call[0].substr(1), i);  // The event has the name of the command without its "b".
    const std::uint64_t expiry = call.keys.at(call[i]).expiry;
    return (call.notes_expiry && expiry != 0 ? integer(expiry) : "") + kPop(call[i], *collection);
  }
  return call.block(kNullArray);
}

void put_element(List& list, bool is_left, const std::string& element) {
  list.insert(is_left ? list.begin() : list.end(), element);
}

std::string take_element(List& list, bool is_left) {
  std::string element = std::move(is_left ? list.front() : list.back());
  is_left ? list.pop_front() : list.pop_back();
  return element;
}

std::string push(Call& call, List& list) {
  for (std::size_t i = 2; i < call.size(); ++i) put_element(list, call[0] == "lpush", call[i]);
  call.notify(call[0]);
  return integer(list.size());
}

std::string pop(Call& call, List& list) {
  if (list.empty()) return kNullArray;
  call.notify(call[0]);
  Words taken;
  while (!list.empty() && std::ssize(taken) < call.number(2)) {
    taken.push_back(bulk(take_element(list, call[0] == "lpop")));
  }
  return array(taken);
}

std::string pop_leftmost(const std::string& key, List& list) {
  return array({bulk(key), bulk(take_element(list, true))});
}

std::string lmove(Call& call) {
  List* const source = call.open<List>(1);
  if (source == nullptr && !call.has_waited) return kWrongType;
  if (source == nullptr || source->empty()) return call.block(kNull);
  List* const target = call.open<List>(2);
  if (target == nullptr) return kWrongType;
  const std::string element = take_element(*source, call[3] == "left");
  put_element(*target, call[4] == "left", element);
  call.notify(call[4] == "left" ? "lpush" : "rpush", 2);
  call.notify(call[3] == "left" ? "lpop" : "rpop");
  return bulk(element);
}

std::string lrange(Call& call, List& list) {
  const Ranks ranks(call, 2, list.size());
  Words parts;
  for (auto at = list.begin() + ranks.first; at != list.begin() + ranks.next; ++at) {
    parts.push_back(bulk(*at));
  }
  return array(parts);
}

std::string ltrim(Call& call, List& list) {
  const Ranks ranks(call, 2, list.size());
  if (!list.empty()) call.notify("ltrim");
  list = List(list.begin() + ranks.first, list.begin() + ranks.next);
  return kOk;
}

std::string lset(Call& call, List& list) {
  if (list.empty()) return kNoSuchKey;
  const std::int64_t rank = call.number(2) + (call.number(2) < 0 ? std::ssize(list) : 0);
  if (rank < 0 || rank >= std::ssize(list)) return "-ERR index out of range\r\n";
  *(list.begin() + rank) = call[3];
  call.notify("lset");
  return kOk;
}

/// The count is always 0, which means all.
std::string lrem(Call& call, List& list) {
  const std::size_t removed = std::erase(list, call[3]);
  if (removed != 0) call.notify("lrem");
  return integer(removed);
}

std::string sadd(Call& call, Set& set) {
  const std::size_t before = set.size();
  set.members.insert(call.words.begin() + 2, call.words.end());
  if (set.size() != before) call.notify("sadd");
  return integer(set.size() - before);
}

std::string srem(Call& call, Set& set) { return remove_named(call, set.members); }
std::string sismember(Call& call, Set& set) { return integer(set.members.count(call[2])); }

std::string smembers(Call& call, Set& set) {
  Words parts;
  for (const std::string& member : set.members) parts.push_back(bulk(member));
  return in_any_order(call, std::move(parts), 1);
}

std::string spop(Call& call, Set& set) {
  if (set.empty()) return kNull;
  call.notify("spop");
  const auto is_seen = [&call](const std::string& member) { return bulk(member) == call.seen; };
  if (std::erase_if(set.members, is_seen) != 0) return std::string(call.seen);
  ++set.popped_unseen;
  return bulk(*set.members.begin());
}

std::string smove(Call& call, Set& source) {
  if (source.empty()) return integer(0);
  Set* const target = call.open<Set>(2);
  if (target == nullptr) return kWrongType;
  if (target == &source) return integer(source.members.count(call[3]));
  if (source.members.erase(call[3]) == 0) return integer(0);
  call.notify("srem");
  if (target->members.insert(call[3]).second) call.notify("sadd", 2);
  return integer(1);
}

std::string sunionstore(Call& call) {
  Set all;
  for (std::size_t i = 2; i < call.size(); ++i) {
    const Set* const set = call.open<Set>(i);
    if (set == nullptr) return kWrongType;
    all.members.insert(set->members.begin(), set->members.end());
  }
  call.keys[call[1]] = {all};
  call.notify(all.empty() ? "del" : call[0]);
  return integer(all.size());
}

std::string hset(Call& call, Hash& hash) {
  const std::size_t before = hash.size();
  for (std::size_t i = 2; i < call.size(); i += 2) {
    hash[call[i]] = call[i + 1];
    call.keys[call[1]].field_expiry.erase(call[i]);
  }
  call.notify("hset");
  return integer(hash.size() - before);
}

std::string hdel(Call& call, Hash& hash) {
  for (std::size_t i = 2; i < call.size(); ++i) call.keys[call[1]].field_expiry.erase(call[i]);
  return remove_named(call, hash);
}

std::string hget(Call& call, Hash& hash) {
  return hash.contains(call[2]) ? bulk(hash[call[2]]) : kNull;
}

/// No other command writes the field.
std::string hincrby(Call& call, Hash& hash) {
  std::string& value = hash.try_emplace(call[2], "0").first->second;
  value = std::to_string(std::stoll(value) + call.number(3));
  call.notify("hincrby");
  return ":" + value + "\r\n";
}

std::string hgetall(Call& call, Hash& hash) {
  Words parts;
  for (const auto& [field, value] : hash) parts.push_back(bulk(field) + bulk(value));
  return in_any_order(call, std::move(parts), 2);
}

using Ranking = std::vector<std::pair<std::int64_t, std::string>>;

Ranking ranking_of(const SortedSet& set) {
  Ranking ranking;
  for (const auto& [member, score] : set) ranking.emplace_back(score, member);
  std::ranges::sort(ranking);
  return ranking;
}

Ranking between_ranks(const Call& call, std::size_t index, const SortedSet& set) {
  const Ranking all = ranking_of(set);
  const Ranks ranks(call, index, all.size());
  return {all.begin() + ranks.first, all.begin() + ranks.next};
}

std::string with_scores(const Ranking& ranking) {
  Words parts;
  for (const auto& [score, member] : ranking) {
    parts.push_back(bulk(member));
    parts.push_back(bulk(std::to_string(score)));
  }
  return array(parts);
}

std::string zadd(Call& call, SortedSet& set) {
  const std::size_t before = set.size();
  bool has_changed = false;
  for (std::size_t i = 2; i < call.size(); i += 2) {
    has_changed |= !set.contains(call[i + 1]) || set[call[i + 1]] != call.number(i);
    set[call[i + 1]] = call.number(i);
  }
  if (has_changed) call.notify("zadd");
  return integer(set.size() - before);
}

std::string zincrby(Call& call, SortedSet& set) {
  if (call.number(2) != 0 || !set.contains(call[3])) call.notify("zincr");
  return bulk(std::to_string(set[call[3]] += call.number(2)));
}

std::string zrank(Call& call, SortedSet& set) {
  if (!set.contains(call[2])) return kNull;
  const Ranking all = ranking_of(set);
  return integer(std::ranges::find(all, std::pair(set[call[2]], call[2])) - all.begin());
}

std::string zrange(Call& call, SortedSet& set) { return with_scores(between_ranks(call, 2, set)); }

std::string zrangebyscore(Call& call, SortedSet& set) {
  Ranking ranking = ranking_of(set);
  std::erase_if(ranking, [&call](const auto& each) {
    return each.first < call.number(2) || each.first > call.number(3);
  });
  return with_scores(ranking);
}

std::string zremrangebyrank(Call& call, SortedSet& set) {
  const Ranking removed = between_ranks(call, 2, set);
  for (const auto& [score, member] : removed) set.erase(member);
  if (!removed.empty()) call.notify(call[0]);
  return integer(removed.size());
}

std::string zrangestore(Call& call) {
  const SortedSet* const source = call.open<SortedSet>(2);
  if (source == nullptr) return kWrongType;
  SortedSet stored;
  for (const auto& [score, member] : between_ranks(call, 3, *source)) stored[member] = score;
  call.keys[call[1]] = {stored};
  call.notify(stored.empty() ? "del" : call[0]);
  return integer(stored.size());
}

std::string zpopmin(Call& call, SortedSet& set) {
  Ranking lowest = ranking_of(set);
  lowest.resize(std::min(lowest.size(), static_cast<std::size_t>(call.number(2))));
  for (const auto& [score, member] : lowest) set.erase(member);
  if (!lowest.empty()) call.notify(call[0]);
  return with_scores(lowest);
}

std::string pop_lowest(const std::string& key, SortedSet& set) {
  const auto [score, member] = ranking_of(set).front();
  set.erase(member);
  return array({bulk(key), bulk(member), bulk(std::to_string(score))});
}

constexpr Command kCollectionCommands[] = {
    {"lpush", true, typed<List, push>},
    {"rpush", true, typed<List, push>},
    {"lpop", true, typed<List, pop>},
    {"rpop", true, typed<List, pop>},
    {"blpop", true, pop_or_block<List, pop_leftmost>},
    {"lmove", true, lmove},
    {"blmove", true, lmove},
    {"ltrim", true, typed<List, ltrim>},
    {"lset", true, typed<List, lset>},
    {"lrem", true, typed<List, lrem>},
    {"lrange", false, typed<List, lrange>},
    {"llen", false, typed<List, count_elements<List>>},
    {"sadd", true, typed<Set, sadd>},
    {"srem", true, typed<Set, srem>},
    {"spop", true, typed<Set, spop>},
    {"smove", true, typed<Set, smove>},
    {"sunionstore", true, sunionstore},
    {"sismember", false, typed<Set, sismember>},
    {"smembers", false, typed<Set, smembers>},
    {"scard", false, typed<Set, count_elements<Set>>},
    {"hset", true, typed<Hash, hset>},
    {"hdel", true, typed<Hash, hdel>},
    {"hincrby", true, typed<Hash, hincrby>},
    {"hget", false, typed<Hash, hget>},
    {"hgetall", false, typed<Hash, hgetall>},
    {"hlen", false, typed<Hash, count_elements<Hash>>},
    {"zadd", true, typed<SortedSet, zadd>},
    {"zincrby", true, typed<SortedSet, zincrby>},
    {"zrem", true, typed<SortedSet, remove_named<SortedSet>>},
    {"zremrangebyrank", true, typed<SortedSet, zremrangebyrank>},
    {"zrangestore", true, zrangestore},
    {"zpopmin", true, typed<SortedSet, zpopmin>},
    {"bzpopmin", true, pop_or_block<SortedSet, pop_lowest>},
    {"zrank", false, typed<SortedSet, zrank>},
    {"zrange", false, typed<SortedSet, zrange>},
    {"zrangebyscore", false, typed<SortedSet, zrangebyscore>},
    {"zcard", false, typed<SortedSet, count_elements<SortedSet>>},
};

}  // namespace

std::span<const Command> collection_commands() { return kCollectionCommands; }

}  // namespace annulus::history::redis
