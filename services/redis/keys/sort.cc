// SORT and SORT_RO. Text is compared by its bytes, because replicas may have different locales.
// Only a command whose BY or GET pattern names other keys meets all workers of its partition.
#include <algorithm>
#include <array>
#include <compare>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "services/kv/collections/fields.h"
#include "services/kv/work_meter.h"
#include "services/redis/elements.h"
#include "services/redis/executor.h"
#include "services/redis/families.h"
#include "services/redis/keys/repeated_keys.h"
#include "services/redis/sorted_sets/sorted_set.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// The argument of BY or GET. An element takes the place of its first star to give a key, and an
/// arrow behind the star leads to a field of that key.
class SortPattern {
 public:
  explicit SortPattern(std::string_view text) : is_element_(text == "#") {
    const std::size_t star = text.find('*');
    if (star == std::string_view::npos) return;
    prefix_ = text.substr(0, star);
    suffix_ = text.substr(star + 1);
    const std::size_t arrow = suffix_.find("->");
    if (arrow == std::string_view::npos || arrow + 2 == suffix_.size()) return;
    field_ = suffix_.substr(arrow + 2);
    suffix_ = suffix_.substr(0, arrow);
  }

  bool names_keys() const { return prefix_.has_value(); }

  /// Sets `value` to what the pattern gives for an element. Returns false if the key is out of the
  /// command's reach. It closes all open collections.
  bool look_up(Call& call, std::string_view element, std::optional<std::string>& value) const {
    Keyspace& keys = call.keys();
    value.reset();
    if (is_element_) value.emplace(element);
    if (!prefix_ || prefix_->size() + element.size() + suffix_.size() > kKeyBytesMax) return true;
    const std::string name = std::string(*prefix_).append(element).append(suffix_);
    const Key key(name);
    if (keys.is_too_long(key)) return true;
    call.executor().combinations().add(keys.database(), name);
    if (!keys.may_access(key)) return false;
    if (keys.type_of(key) != (field_.empty() ? KvType::kString : KvType::kHash)) return true;
    if (field_.empty()) {
      const KvValue stored = keys.string(key);
      stored.copy(0, std::as_writable_bytes(std::span{value.emplace(stored.size(), '\0')}));
      return true;
    }
    value = Fields(*keys.open(key, KvType::kHash)).find(field_);
    keys.commit();  // Each open hash takes memory.
    return true;
  }

 private:
  bool is_element_;
  std::optional<std::string_view> prefix_;
  std::string_view suffix_;
  std::string_view field_;
};

/// Routing and execution both go by this, so they agree on the keys.
struct SortOptions {
  explicit SortOptions(Arguments arguments)
      : may_store(!equals_ignoring_case(arguments[0], "sort_ro")) {
    for (Arguments rest = arguments.subspan(2); !rest.empty() && error.empty();) {
      rest = rest.subspan(read_option(rest));
    }
    if (keeps_order) by.reset();
  }

  /// Returns how many arguments the option has, including its name.
  std::size_t read_option(Arguments rest) {
    const auto is = [rest](std::string_view name, std::size_t values) {
      return rest.size() > values && equals_ignoring_case(rest[0], name);
    };
    if (is("limit", 2)) {
      if (!parse_integer(rest[1], offset) || !parse_integer(rest[2], count)) error = kNotInteger;
      return 3;
    }
    if (is("by", 1)) {
      keeps_order |= !by.emplace(rest[1]).names_keys();
      return 2;
    }
    if (is("get", 1)) {
      gets.emplace_back(rest[1]);
      return 2;
    }
    if (may_store && is("store", 1)) {
      destination = rest[1];
      return 2;
    }
    if (is("asc", 0) || is("desc", 0)) {
      is_descending = is("desc", 0);
    } else if (is("alpha", 0)) {
      is_alphabetic = true;
    } else {
      error = kSyntaxError;
    }
    return 1;
  }

  bool may_store;
  std::string_view error;
  std::int64_t offset = 0;
  std::int64_t count = -1;  // negative: all
  bool is_descending = false;
  bool is_alphabetic = false;
  bool keeps_order = false;  // A BY pattern has no star.
  std::optional<SortPattern> by;
  std::vector<SortPattern> gets;
  std::optional<std::string_view> destination;
};

/// Unlike other commands, SORT takes an empty text for zero, and allows leading spaces.
bool parse_sort_score(std::string_view text, double& score) {
  text = text.substr(0, text.find('\0'));
  if (text.empty()) return true;
  text.remove_prefix(std::min(text.find_first_not_of(" \t\n\v\f\r"), text.size()));
  return parse_double(text, score);
}

/// One execution. Its steps reply with an error if they return false.
class Sorter {
 public:
  explicit Sorter(Call& call) : call_(call), options_(call.arguments()) {}

  void execute() {
    if (!options_.error.empty()) return call_.error(options_.error);
    if (!read_source() || (!options_.keeps_order && !sort_rows())) return;
    if (options_.gets.empty()) options_.gets.emplace_back("#");
    if (!accepts_gets()) return;
    options_.destination ? store_rows() : write_rows();
  }

 private:
  struct Row {
    std::string element;
    std::uint64_t position = 0;  // in the source
    double score = 0;
    const std::optional<std::string>* text = nullptr;  // with BY and ALPHA
  };

  bool read_source() {
    const KvType type = call_.keys().type_of(call_[1]).value_or(KvType::kList);
    const bool is_sortable = type == KvType::kSet || type == KvType::kSortedSet;
    Collection* const source = call_.open(1, is_sortable ? type : KvType::kList);
    if (source == nullptr) return false;
    if (type == KvType::kList) {
      read_rows(source->size(), [source](std::uint64_t rank) { return source->at(rank).value; });
    } else if (type == KvType::kSortedSet) {
      const SortedSet set(*source);
      read_rows(set.size(), [&set](std::uint64_t rank) { return set.at(rank).member; });
    } else {
      // A set has no order to keep. Redis then sorts it alphabetically for scripts and for STORE.
      options_.is_alphabetic |= std::exchange(options_.keeps_order, false);
      read_rows(source->size(),
                [source](std::uint64_t rank) { return element_in(source->at(rank).key); });
    }
    return true;
  }

  /// If the order is kept, this reads only the elements within LIMIT.
  template <typename ElementAt>
  void read_rows(std::uint64_t size, const ElementAt& element_at) {
    skipped_ =
        options_.offset < 0 ? 0 : std::min(static_cast<std::uint64_t>(options_.offset), size);
    wanted_ = size - skipped_;
    if (options_.count >= 0)
      wanted_ = std::min(wanted_, static_cast<std::uint64_t>(options_.count));
    const bool is_reversed = options_.keeps_order && options_.is_descending;
    const std::uint64_t first = options_.keeps_order ? skipped_ : 0;
    const std::uint64_t count = options_.keeps_order ? wanted_ : size;
    rows_.reserve(count);
    for (std::uint64_t i = first; i < first + count; ++i) {
      rows_.push_back({std::string(element_at(is_reversed ? size - 1 - i : i)), i});
    }
  }

  bool sort_rows() {
    for (Row& row : rows_) {
      if (!weigh(row)) return false;
    }
    const auto precedes = [this](const Row& a, const Row& b) {
      const std::weak_ordering order = options_.is_descending ? compare(b, a) : compare(a, b);
      return order != 0 ? order < 0 : a.position < b.position;
    };
    const auto first = rows_.begin() + static_cast<std::ptrdiff_t>(skipped_);
    const auto end = first + static_cast<std::ptrdiff_t>(wanted_);
    std::uint64_t bytes = 0;
    for (const Row& row : rows_) {
      bytes += row.text != nullptr && *row.text ? (*row.text)->size() : row.element.size();
    }
    count_sorting(2 * rows_.size(), bytes);
    std::nth_element(rows_.begin(), end, rows_.end(), precedes);
    std::sort(rows_.begin(), end, precedes);
    rows_.erase(end, rows_.end());
    rows_.erase(rows_.begin(), rows_.begin() + static_cast<std::ptrdiff_t>(skipped_));
    return true;
  }

  /// Finds what a row is compared by.
  bool weigh(Row& row) {
    if (options_.is_alphabetic) {
      if (!options_.by) return true;
      const auto [at, is_new] = texts_.try_emplace(row.element);
      row.text = &at->second;
      return (!is_new || look_up(*options_.by, row, at->second)) && accepts_weight(row, at->second);
    }
    std::optional<std::string> value;
    if (options_.by && (!look_up(*options_.by, row, value) || !accepts_weight(row, value))) {
      return false;
    }
    if (options_.by && !value) return true;
    if (parse_sort_score(value ? *value : row.element, row.score)) return true;
    call_.error("ERR One or more scores can't be converted into double");
    return false;
  }

  /// A list can repeat an element whose weight is long, which is then read or compared each time.
  bool accepts_weight(const Row& row, const std::optional<std::string>& weight) {
    constexpr std::size_t kShortWeightBytesMax = 1'024;
    if (!weight || weight->size() <= kShortWeightBytesMax ||
        !call_.keys().rules().bounds_commands() || with_long_weight_.insert(row.element).second) {
      return true;
    }
    repeated_bytes_ += weight->size();
    if (repeated_bytes_ <= kRepeatedBytesMax) return true;
    call_.limit_error("ERR repeated elements make SORT read more than " +
                      std::to_string(kRepeatedBytesMax) +
                      " bytes of BY values again; sort by shorter values");
    return false;
  }

  bool accepts_gets() {
    constexpr std::uint64_t kFreeGets = 32;
    constexpr std::uint64_t kValuesMax = 1'000'000;
    if (options_.gets.size() <= kFreeGets || options_.gets.size() * rows_.size() <= kValuesMax ||
        !call_.keys().rules().bounds_commands()) {
      return true;
    }
    call_.limit_error("ERR SORT with more than " + std::to_string(kFreeGets) +
                      " GET patterns may give at most " + std::to_string(kValuesMax) +
                      " values; use fewer patterns, or LIMIT");
    return false;
  }

  static std::weak_ordering compare(const Row& a, const Row& b) {
    if (a.text != nullptr) return *a.text <=> *b.text;
    if (a.score < b.score) return std::weak_ordering::less;
    if (a.score != b.score) return std::weak_ordering::greater;
    return a.element <=> b.element;
  }

  bool look_up(const SortPattern& pattern, const Row& row, std::optional<std::string>& value) {
    if (pattern.look_up(call_, row.element, value)) return true;
    call_.reply().rewind(reply_start_);
    if (call_.executor().refuse_at_border(call_, "a key that a pattern of SORT names"))
      return false;
    call_.error(
        "ERR a BY or GET pattern of SORT names a key in another partition, or one that the script "
        "has not declared; give these keys the hash tag of the sorted key");
    return false;
  }

  void write_rows() {
    Output& reply = call_.reply();
    reply.array(rows_.size() * options_.gets.size());
    for (const Row& row : rows_) {
      for (const SortPattern& pattern : options_.gets) {
        std::optional<std::string> value;
        if (reply.overflowed() || !look_up(pattern, row, value)) return;
        value ? reply.bulk(*value) : reply.null();
      }
    }
  }

  /// The result is copied first, because a pattern may name the destination.
  void store_rows() {
    ItemBuffer values;
    for (const Row& row : rows_) {
      for (const SortPattern& pattern : options_.gets) {
        std::optional<std::string> value;
        if (!look_up(pattern, row, value)) return;
        if (!value) value.emplace();
        // Patterns can multiply the data, so the copy must stop as soon as it does not fit.
        const Item item{{}, *value};
        if (!call_.reserve(Call::kNewKeyGrowth + values.weight() + item_weight(item))) return;
        values.add(item);
      }
    }
    Collection& list = call_.keys().overwrite(*options_.destination, KvType::kList);
    list.assign(values);
    call_.notify(kListEvents, "sortstore", *options_.destination, EventStyle::kResult);
    call_.reply().count(list.size());
  }

  Call& call_;
  SortOptions options_;
  const std::size_t reply_start_ = call_.reply().mark();
  std::uint64_t skipped_ = 0;  // by LIMIT
  std::uint64_t wanted_ = 0;
  std::vector<Row> rows_;
  std::set<std::string> with_long_weight_;  // elements
  std::uint64_t repeated_bytes_ = 0;
  /// By element, so that one which a list repeats does not multiply a long value.
  std::map<std::string, std::optional<std::string>> texts_;
};

void sort_key(Call& call) { Sorter(call).execute(); }

std::uint32_t sort_growth(Arguments arguments) {
  return SortOptions(arguments).destination ? kUnboundedGrowth : 0;
}

void sort_keys(Arguments arguments, std::vector<Key>& keys) {
  keys.emplace_back(arguments[1]);
  if (const auto destination = SortOptions(arguments).destination) keys.emplace_back(*destination);
}

bool sort_has_key_patterns(Arguments arguments) {
  const SortOptions options(arguments);
  return options.by || std::ranges::any_of(options.gets, &SortPattern::names_keys);
}

// clang-format off
constexpr auto kSortCommands = std::to_array<CommandInfo>({
    {"sort", -2, kWrites | kDenyOom | kDangerous | kStoresInLastKey, kFirstKey, sort_key, "1.0.0",
     "generic", "Return or store the elements of a list, set or sorted set in a chosen order",
     sort_growth, sort_keys, sort_has_key_patterns},
    {"sort_ro", -2, kReads | kDangerous, kFirstKey, sort_key, "7.0.0", "generic",
     "Return the elements of a list, set or sorted set in a chosen order",
     nullptr, nullptr, sort_has_key_patterns},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> sort_commands() { return kSortCommands; }

}  // namespace annulus::statemachine::kv::redis
