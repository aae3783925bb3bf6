// The commands for lists. An element is an item with an empty key and the element as its value. The
// item of rank 0 is the left end.
#include <algorithm>
#include <array>
#include <optional>
#include <string>

#include "services/redis/counts.h"
#include "services/redis/families.h"
#include "services/redis/keys/put_back.h"
#include "services/redis/move_growth.h"

namespace annulus::statemachine::kv::redis {
namespace {

enum class ListEnd : std::uint8_t { kLeft, kRight };

bool read_list_end(Call& call, std::size_t index, ListEnd& end) {
  end = call.is(index, "left") ? ListEnd::kLeft : ListEnd::kRight;
  if (end == ListEnd::kLeft || call.is(index, "right")) return true;
  call.error(kSyntaxError);
  return false;
}

/// The rank of the element that has `distance` others between itself and an end.
std::uint64_t rank_from(const Collection& list, ListEnd end, std::uint64_t distance) {
  return end == ListEnd::kLeft ? distance : list.size() - 1 - distance;
}

/// A negative index counts from the right end.
std::optional<std::uint64_t> rank_of_index(const Collection& list, std::int64_t index) {
  const std::uint64_t rank = static_cast<std::uint64_t>(index) + (index < 0 ? list.size() : 0);
  if (rank >= list.size()) return std::nullopt;
  return rank;
}

/// The sign of the number chooses the end at which a search starts.
struct SignedCount {
  explicit SignedCount(std::int64_t number)
      : end(number < 0 ? ListEnd::kRight : ListEnd::kLeft),
        count(number < 0 ? -static_cast<std::uint64_t>(number)
                         : static_cast<std::uint64_t>(number)) {}

  ListEnd end;
  std::uint64_t count;
};

/// The elements of a list between two indexes, both included.
struct ListRange {
  ListRange(const Collection& list, std::int64_t start, std::int64_t stop) {
    const auto size = static_cast<std::int64_t>(list.size());
    start = std::max<std::int64_t>(start < 0 ? start + size : start, 0);
    stop = std::min(stop < 0 ? stop + size : stop, size - 1);
    if (start > stop) return;
    first = static_cast<std::uint64_t>(start);
    count = static_cast<std::uint64_t>(stop - start + 1);
  }

  std::uint64_t first = 0;
  std::uint64_t count = 0;
};

void push_element(Collection& list, ListEnd end, std::string_view element) {
  list.insert(end == ListEnd::kLeft ? 0 : list.size(), {{}, element});
}

void notify_push(Call& call, std::size_t index, ListEnd end) {
  call.notify(kListEvents, end == ListEnd::kLeft ? "lpush" : "rpush", call[index]);
}

void notify_pop(Call& call, std::size_t index, ListEnd end) {
  call.notify(kListEvents, end == ListEnd::kLeft ? "lpop" : "rpop", call[index]);
}

/// Moves elements of the list in argument `index`, which is not empty, into the reply. They stay if
/// they do not fit. With `count_max` they form an array.
void pop_elements(Call& call, std::size_t index, Collection& list, ListEnd end,
                  std::optional<std::uint64_t> count_max) {
  Output& reply = call.reply();
  const std::uint64_t count = count_max ? std::min(*count_max, list.size()) : 1;
  if (count_max) reply.array(count);
  for (std::uint64_t i = 0; i < count && !reply.overflowed(); ++i) {
    reply.bulk(list.at(rank_from(list, end, i)).value);
  }
  if (reply.overflowed() || count == 0) return;
  list.erase(end == ListEnd::kLeft ? 0 : list.size() - count, count);
  notify_pop(call, index, end);
}

void push_arguments(Call& call, ListEnd end, bool may_create) {
  Collection* const list = call.open(1, KvType::kList);
  if (list == nullptr) return;
  if (may_create || !list->empty()) {
    for (const std::string_view element : call.arguments().subspan(2)) {
      push_element(*list, end, element);
    }
    notify_push(call, 1, end);
  }
  call.reply().count(list->size());
}

void lpush(Call& call) { push_arguments(call, ListEnd::kLeft, true); }
void rpush(Call& call) { push_arguments(call, ListEnd::kRight, true); }
void lpushx(Call& call) { push_arguments(call, ListEnd::kLeft, false); }
void rpushx(Call& call) { push_arguments(call, ListEnd::kRight, false); }

void pop_from_list(Call& call, ListEnd end) {
  if (call.size() > 3) return call.arity_error();
  const bool has_count = call.size() == 3;
  std::uint64_t count = 0;
  if (has_count && !read_count(call, 2, 0, count, kNegativeCountError)) return;
  Collection* const list = call.open(1, KvType::kList);
  if (list == nullptr) return;
  Output& reply = call.reply();
  if (list->empty()) return has_count ? reply.null_array() : reply.null();
  pop_elements(call, 1, *list, end, has_count ? std::optional(count) : std::nullopt);
}

void lpop(Call& call) { pop_from_list(call, ListEnd::kLeft); }
void rpop(Call& call) { pop_from_list(call, ListEnd::kRight); }

/// Takes elements from the first of several lists that has any.
struct FirstListPop {
  void execute(Call& call) const {
    Output& reply = call.reply();
    for (std::size_t i = first_key; i < first_key + key_count; ++i) {
      // Each key that is opened takes memory until the command ends.
      if (!call.keys().type_of(call[i]) || call.waits_past(i, KvType::kList)) continue;
      Collection* const list = call.open(i, KvType::kList);
      if (list == nullptr) return;
      write_expiry_note(call, call[i]);
      reply.array(2);
      reply.bulk(call[i]);
      return pop_elements(call, i, *list, end, count);
    }
    if (!timeout_ms || !call.block(*timeout_ms)) reply.null_array();
  }

  /// Reads "numkeys key... LEFT|RIGHT [COUNT count]", which begins at argument `index`.
  bool parse(Call& call, std::size_t index) {
    first_key = index + 1;
    if (!read_count(call, index, 1, key_count, kNoKeysCountedError) ||
        !read_list_end(call, first_key + key_count, end)) {
      return false;
    }
    count = 1;
    std::size_t next = first_key + key_count + 1;
    if (call.is(next, "count") && next + 1 < call.size()) {
      if (!read_count(call, next + 1, 1, *count, "ERR count should be greater than 0"))
        return false;
      next += 2;
    }
    if (next != call.size()) call.error(kSyntaxError);
    return next == call.size();
  }

  std::size_t first_key = 1;
  std::uint64_t key_count = 0;
  ListEnd end = ListEnd::kLeft;
  std::optional<std::uint64_t> count;       // With a count, the elements form an array.
  std::optional<std::uint64_t> timeout_ms;  // Only blocking commands have one.
};

void pop_or_block(Call& call, ListEnd end) {
  FirstListPop pop{.key_count = call.size() - 2, .end = end};
  if (call.timeout(call.size() - 1, pop.timeout_ms.emplace())) pop.execute(call);
}

void blpop(Call& call) { pop_or_block(call, ListEnd::kLeft); }
void brpop(Call& call) { pop_or_block(call, ListEnd::kRight); }

void lmpop(Call& call) {
  FirstListPop pop;
  if (pop.parse(call, 1)) pop.execute(call);
}

void blmpop(Call& call) {
  FirstListPop pop;
  if (pop.parse(call, 2) && call.timeout(1, pop.timeout_ms.emplace())) pop.execute(call);
}

void lmpop_keys(Arguments arguments, std::vector<Key>& keys) {
  add_counted_keys(arguments, 1, keys);
}
void blmpop_keys(Arguments arguments, std::vector<Key>& keys) {
  add_counted_keys(arguments, 2, keys);
}

/// The last argument of a blocking command is its timeout.
void move_element(Call& call, ListEnd from, ListEnd to) {
  const bool is_blocking = call.command().has(kBlocking);
  std::uint64_t timeout_ms = 0;
  if (is_blocking && !call.timeout(call.size() - 1, timeout_ms)) return;
  if (call.waits_past(1, KvType::kList) && call.block(timeout_ms)) return;
  Collection* const source = call.open(1, KvType::kList);
  if (source == nullptr) return;
  if (source->empty()) {
    if (!is_blocking || !call.block(timeout_ms)) call.reply().null();
    return;
  }
  Collection* const destination = call.open(2, KvType::kList);
  if (destination == nullptr) return;
  const std::uint64_t rank = rank_from(*source, from, 0);
  const std::string_view element = source->at(rank).value;
  call.reply().bulk(element);
  if (call.reply().overflowed()) return;
  notify_push(call, 2, to);
  notify_pop(call, 1, from);
  if (source == destination) {
    const std::string copy(element);
    source->erase(rank);
    return push_element(*source, to, copy);
  }
  push_element(*destination, to, element);
  source->erase(rank);
}

void lmove(Call& call) {
  ListEnd from{};
  ListEnd to{};
  if (read_list_end(call, 3, from) && read_list_end(call, 4, to)) move_element(call, from, to);
}

void rpoplpush(Call& call) { move_element(call, ListEnd::kRight, ListEnd::kLeft); }

void llen(Call& call) {
  if (const Collection* const list = call.open(1, KvType::kList)) call.reply().count(list->size());
}

void lindex(Call& call) {
  const Collection* const list = call.open(1, KvType::kList);
  std::int64_t index = 0;
  if (list == nullptr || (!list->empty() && !call.integer(2, index))) return;
  const std::optional<std::uint64_t> rank = rank_of_index(*list, index);
  rank ? call.reply().bulk(list->at(*rank).value) : call.reply().null();
}

void lset(Call& call) {
  Collection* const list = call.open(1, KvType::kList);
  if (list == nullptr) return;
  if (list->empty()) return call.error(kNoSuchKey);
  std::int64_t index = 0;
  if (!call.integer(2, index)) return;
  const std::optional<std::uint64_t> rank = rank_of_index(*list, index);
  if (!rank) return call.error("ERR index out of range");
  list->replace(*rank, {{}, call[3]});
  call.notify(kListEvents, "lset", call[1]);
  call.reply().ok();
}

void linsert(Call& call) {
  const bool is_after = call.is(2, "after");
  if (!is_after && !call.is(2, "before")) return call.error(kSyntaxError);
  Collection* const list = call.open(1, KvType::kList);
  if (list == nullptr) return;
  for (std::uint64_t rank = 0; rank < list->size(); ++rank) {
    if (list->at(rank).value != call[3]) continue;
    list->insert(is_after ? rank + 1 : rank, {{}, call[4]});
    call.notify(kListEvents, "linsert", call[1]);
    return call.reply().count(list->size());
  }
  call.reply().integer(list->empty() ? 0 : -1);
}

void lrange(Call& call) {
  std::int64_t start = 0;
  std::int64_t stop = 0;
  if (!call.integer(2, start) || !call.integer(3, stop)) return;
  const Collection* const list = call.open(1, KvType::kList);
  if (list == nullptr) return;
  const ListRange range(*list, start, stop);
  Output& reply = call.reply();
  reply.array(range.count);
  for (std::uint64_t i = 0; i < range.count && !reply.overflowed(); ++i) {
    reply.bulk(list->at(range.first + i).value);
  }
}

void ltrim(Call& call) {
  std::int64_t start = 0;
  std::int64_t stop = 0;
  if (!call.integer(2, start) || !call.integer(3, stop)) return;
  Collection* const list = call.open(1, KvType::kList);
  if (list == nullptr) return;
  if (!list->empty()) call.notify(kListEvents, "ltrim", call[1]);
  const ListRange kept(*list, start, stop);
  if (kept.count != 0) {
    list->erase(0, kept.first);
    list->erase(kept.count, list->size() - kept.count);
  } else if (!list->empty()) {
    call.keys().remove(call[1]);  // This frees a long list in steps.
  }
  call.reply().ok();
}

void lrem(Call& call) {
  std::int64_t number = 0;
  if (!call.integer(2, number)) return;
  Collection* const list = call.open(1, KvType::kList);
  if (list == nullptr) return;
  const SignedCount wanted(number);
  const std::uint64_t most = wanted.count == 0 ? list->size() : wanted.count;
  std::uint64_t removed = 0;
  for (std::uint64_t kept = 0; kept < list->size() && removed < most; ++kept) {
    std::uint64_t adjacent = 0;
    while (kept + adjacent < list->size() && removed + adjacent < most &&
           list->at(rank_from(*list, wanted.end, kept + adjacent)).value == call[3]) {
      ++adjacent;
    }
    list->erase(wanted.end == ListEnd::kLeft ? kept : list->size() - kept - adjacent, adjacent);
    removed += adjacent;
  }
  if (removed != 0) call.notify(kListEvents, "lrem", call[1]);
  call.reply().count(removed);
}

struct PositionSearch {
  bool parse(Call& call) {
    for (std::size_t i = 3; i < call.size(); i += 2) {
      if (!parse_option(call, i)) return false;
    }
    return true;
  }

  bool parse_option(Call& call, std::size_t index) {
    std::string_view error = kSyntaxError;
    const bool has_value = index + 1 < call.size();
    if (has_value && call.is(index, "count")) {
      return read_count(call, index + 1, 0, count.emplace(), "ERR COUNT can't be negative");
    }
    if (has_value && call.is(index, "maxlen")) {
      return read_count(call, index + 1, 0, length_max, "ERR MAXLEN can't be negative");
    }
    if (has_value && call.is(index, "rank")) {
      if (!call.integer(index + 1, first_match)) return false;
      if (first_match != 0) return true;
      error =
          "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or "
          "use negative to start from the end of the list";
    }
    call.error(error);
    return false;
  }

  std::int64_t first_match = 1;
  std::optional<std::uint64_t> count;  // 0: all matches
  std::uint64_t length_max = 0;        // 0: the whole list
};

void lpos(Call& call) {
  PositionSearch search;
  if (!search.parse(call)) return;
  const Collection* const list = call.open(1, KvType::kList);
  if (list == nullptr) return;
  const SignedCount first(search.first_match);
  const std::uint64_t length =
      search.length_max == 0 ? list->size() : std::min(search.length_max, list->size());
  Output& reply = call.reply();
  const std::size_t mark = reply.mark();
  std::uint64_t matches = 0;
  std::uint64_t written = 0;
  for (std::uint64_t distance = 0; distance < length && !reply.overflowed(); ++distance) {
    const std::uint64_t rank = rank_from(*list, first.end, distance);
    if (list->at(rank).value != call[2] || ++matches < first.count) continue;
    reply.count(rank);
    if (++written == search.count.value_or(1)) break;
  }
  if (search.count) return reply.array_at(mark, written);
  if (written == 0) reply.null();
}

constexpr KeyRange kKeysBeforeTimeout{1, -2, 1};

constexpr std::uint32_t kMovesElement =
    kWrites | kDenyOom | kForConsumers | kRevealsContent | kStoresInLastKey;

constexpr std::uint32_t kBlocksOnList = kBlocking | kInScriptsSinceLevel4;

// clang-format off
constexpr auto kListCommands = std::to_array<CommandInfo>({
    {"lpush", -3, kWrites | kDenyOom | kFast, kFirstKey, lpush, "1.0.0", "list",
     "Add elements at the left end of a list"},
    {"rpush", -3, kWrites | kDenyOom | kFast, kFirstKey, rpush, "1.0.0", "list",
     "Add elements at the right end of a list"},
    {"lpushx", -3, kWrites | kDenyOom | kFast, kFirstKey, lpushx, "2.2.0", "list",
     "Add elements at the left end of a list that exists"},
    {"rpushx", -3, kWrites | kDenyOom | kFast, kFirstKey, rpushx, "2.2.0", "list",
     "Add elements at the right end of a list that exists"},
    {"lpop", -2, kWrites | kFast | kRevealsContent, kFirstKey, lpop, "1.0.0", "list",
     "Take elements from the left end of a list"},
    {"rpop", -2, kWrites | kFast | kRevealsContent, kFirstKey, rpop, "1.0.0", "list",
     "Take elements from the right end of a list"},
    {"blpop", -3, kWrites | kBlocksOnList | kRevealsContent, kKeysBeforeTimeout, blpop,
     "2.0.0", "list", "Take the leftmost element of the first list that has one, or wait for it"},
    {"brpop", -3, kWrites | kBlocksOnList | kRevealsContent, kKeysBeforeTimeout, brpop,
     "2.0.0", "list", "Take the rightmost element of the first list that has one, or wait for it"},
    {"lmpop", -4, kWrites | kRevealsContent, kNoKeys, lmpop, "7.0.0", "list",
     "Take elements from the first list that has any", nullptr, lmpop_keys},
    {"blmpop", -5, kWrites | kBlocking | kRevealsContent, kNoKeys, blmpop, "7.0.0", "list",
     "Take elements from the first list that has any, or wait for them", nullptr, blmpop_keys},
    {"lmove", 5, kMovesElement, kFirstTwoKeys, lmove, "6.2.0", "list",
     "Move an element from an end of one list to an end of another", move_growth},
    {"blmove", 6, kMovesElement | kBlocksOnList, kFirstTwoKeys, lmove, "6.2.0",
     "list", "Move an element from one list to another, or wait for it", move_growth},
    {"rpoplpush", 3, kMovesElement, kFirstTwoKeys, rpoplpush, "1.2.0", "list",
     "Move the rightmost element of one list to the left end of another", move_growth},
    {"brpoplpush", 4, kMovesElement | kBlocksOnList, kFirstTwoKeys, rpoplpush,
     "2.2.0", "list", "Move the rightmost element to the left end of a list, or wait for it",
     move_growth},
    {"llen", 2, kReads | kFast | kHidesContent, kFirstKey, llen, "1.0.0", "list",
     "Count the elements of a list"},
    {"lindex", 3, kReads, kFirstKey, lindex, "1.0.0", "list",
     "Return the element at an index"},
    {"lset", 4, kWrites | kDenyOom, kFirstKey, lset, "1.0.0", "list",
     "Replace the element at an index"},
    {"linsert", 5, kWrites | kDenyOom, kFirstKey, linsert, "2.2.0", "list",
     "Add an element next to the first one that has a given value"},
    {"lrange", 4, kReads, kFirstKey, lrange, "1.0.0", "list",
     "List the elements between two indexes"},
    {"ltrim", 4, kWrites | kRemovesRanges, kFirstKey, ltrim, "1.0.0", "list",
     "Keep only the elements between two indexes"},
    {"lrem", 4, kWrites | kRemovesRanges, kFirstKey, lrem, "1.0.0", "list",
     "Remove elements that have a given value"},
    {"lpos", -3, kReads, kFirstKey, lpos, "6.0.6", "list",
     "Find the indexes of elements that have a given value"},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> list_commands() { return kListCommands; }

}  // namespace annulus::statemachine::kv::redis
