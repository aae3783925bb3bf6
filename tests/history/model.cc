#include "tests/history/model.h"

#include <algorithm>
#include <charconv>
#include <optional>
#include <set>
#include <utility>

#include "consensus/test_level.h"
#include "dataplane/hash.h"
#include "dataplane/result.h"
#include "services/btree/btree_codec.h"
#include "services/kv/kv_codec.h"
#include "tests/history/body_reader.h"

namespace annulus::history {
namespace {

using statemachine::SystemCommand;
using statemachine::btree::BtreeOp;
using statemachine::kv::KvOp;

Outcome number(std::uint64_t value) {
  Outcome outcome;
  append_number(outcome.reply, value, 8);
  return outcome;
}
std::optional<std::int64_t> parse_integer(const std::string& text) {
  std::int64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc{} || std::to_string(value) != text) return std::nullopt;
  return value;
}
KvOp kv_op(Bytes body) { return static_cast<KvOp>(body[0]); }

std::uint64_t rounded(std::uint64_t bytes) { return (bytes + 15) / 16 * 16; }
/// As KvOptions and BtreeOptions have it.
std::uint64_t kv_weight(std::size_t key_bytes, std::size_t value_bytes) {
  return rounded(key_bytes + value_bytes) + 24;
}
std::uint64_t btree_weight(std::size_t value_bytes) {
  return 32 + (value_bytes > 8 ? 16 + rounded(value_bytes) : 0);
}

/// Calls `each(service, body)` for the parts of an atomic command.
template <typename F>
void for_parts(Bytes body, F each) {
  Reader reader(body);
  reader.number(4);
  const auto count = reader.number(4);
  for (std::uint64_t i = 0; i < count; ++i) {
    const auto service = static_cast<std::uint8_t>(reader.number(1));
    reader.number(3);
    const auto bytes = static_cast<std::uint32_t>(reader.number(4));
    each(service, reader.take(bytes));
    reader.take(statemachine::padded(bytes) - bytes);
  }
}
bool is_atomic(Bytes body) {
  return !body.empty() && body[0] == std::byte{static_cast<std::uint8_t>(SystemCommand::kAtomic)};
}

/// The events that a successful native write raises for each of its keys.
std::vector<std::string> event_names(KvOp op) {
  switch (op) {
    case KvOp::kPut:
    case KvOp::kPutMany:
      return {"set"};
    case KvOp::kPutTimed:
      return {"set", "expire"};
    case KvOp::kExpire:
      return {"expire"};
    case KvOp::kIncrement:
      return {"incrby"};
    case KvOp::kAppend:
      return {"append"};
    case KvOp::kWriteRange:
      return {"setrange"};
    case KvOp::kRemove:
    case KvOp::kRemoveMany:
    case KvOp::kReadAndRemove:
      return {"del"};
    default:
      return {};
  }
}

}  // namespace

Outcome Model::apply(std::uint8_t service, Bytes body, std::string_view seen) {
  Outcome outcome;
  if (service == kKvService && RedisRequest::is_one(body)) {
    outcome = redis_.apply(RedisRequest(body), seen, {feature_level_});
    // Only reads have such replies, so there is nothing to take back.
    if (outcome.reply.size() > reply_bytes_max_) outcome = {CommandStatus::kTooLarge, ""};
  } else if (service == kKvService) {
    outcome = apply_native(body, seen);
  } else if (service == kBtreeService) {
    outcome = apply_btree(body);
  } else {
    CHECK(is_atomic(body));
    outcome = apply_atomic(body);
  }
  return outcome;
}

Outcome Model::apply_native(Bytes body, std::string_view seen) {
  const KvOp op = kv_op(body);
  if (op == KvOp::kSurvey) return {CommandStatus::kOk, std::string(seen)};
  if (op == KvOp::kSetEviction || op == KvOp::kEvict) return {};
  Events own;
  std::set<std::string> present;
  if (events_ != nullptr && !event_names(op).empty()) {
    for (const std::string& name : touched(kKvService, body)) {
      const std::string key = name.substr(std::string_view("kv ").size());
      if (contains(key)) present.insert(key);
      for (const std::string& event : event_names(op)) own.push_back({key, event});
    }
  }
  Outcome outcome = statemachine::kv::has_items(op) ? apply_kv_items(body) : apply_kv(body);
  if (events_ != nullptr && outcome.status == CommandStatus::kOk) {
    append_events(own, std::move(present), std::bind_front(&Model::contains, this), *events_);
  }
  return outcome;
}

void Model::evict(const std::string& key) {
  if (const auto found = kv_.find(key); found != kv_.end()) remove(found);
  redis_.remove(key);
}

std::uint64_t Model::end_of(const std::string& key) const {
  const auto found = kv_ends_.find(key);
  return found == kv_ends_.end() ? 0 : found->second;
}

std::uint64_t Model::kv_weight_of(const std::string& key) const {
  const auto found = kv_.find(key);
  if (found == kv_.end()) return 0;
  return kv_weight(key.size(), found->second.size() + (kv_ends_.contains(key) ? 8 : 0));
}

std::uint64_t Model::kv_index_weight() const {
  return consensus::Rules{feature_level_}.weighs_expiry_index() ? 32 : 0;
}

bool Model::store(const std::string& key, std::string value, std::uint64_t end) {
  const std::uint64_t old = kv_weight_of(key);
  const std::uint64_t fresh = kv_weight(key.size(), value.size() + (end == 0 ? 0 : 8));
  const std::uint64_t before = kv_counted_weight();
  const std::uint64_t after = before - old - (kv_ends_.contains(key) ? kv_index_weight() : 0) +
                              fresh + (end != 0 ? kv_index_weight() : 0);
  if (after > before && after > limits_.kv) return false;
  kv_weight_ += fresh - old;
  kv_[key] = std::move(value);
  watches_.note_change(key);
  kv_ends_.erase(key);
  if (end != 0) kv_ends_[key] = end;
  return true;
}

void Model::remove(std::map<std::string, std::string>::iterator entry, bool has_expired) {
  if (!has_expired) watches_.note_change(entry->first);
  if (has_expired && events_ != nullptr) events_->push_back({entry->first, "expired"});
  kv_weight_ -= kv_weight_of(entry->first);
  kv_ends_.erase(entry->first);
  kv_.erase(entry);
}

/// What has ended goes at once: states of a simulation are small enough for that.
Outcome Model::set_time(std::int64_t now) {
  kv_now_ = std::max({kv_now_, static_cast<std::uint64_t>(now), std::uint64_t{1}});
  for (auto end = kv_ends_.begin(); end != kv_ends_.end();) {
    const auto next = std::next(end);
    if (end->second <= kv_now_) remove(kv_.find(end->first), true);
    end = next;
  }
  redis_.set_time(kv_now_);
  return number(kv_now_);
}

Outcome Model::expire(std::uint8_t flags, const std::string& key, std::uint64_t end, bool over) {
  const std::uint64_t before = end_of(key);
  const bool later = before != 0 && (end == 0 || end > before);
  const bool sooner = end != 0 && (before == 0 || end < before);
  if (((flags & statemachine::kv::kNotExists) != 0 && before != 0) ||
      ((flags & statemachine::kv::kExists) != 0 && before == 0) ||
      ((flags & statemachine::kv::kLater) != 0 && !later) ||
      ((flags & statemachine::kv::kSooner) != 0 && !sooner)) {
    return {CommandStatus::kRefused, ""};
  }
  if (over) {
    remove(kv_.find(key));
    return {};
  }
  return {store(key, kv_[key], end) ? CommandStatus::kOk : CommandStatus::kNoSpace, ""};
}

Outcome Model::put(std::uint8_t flags, const std::string& key, std::string value, std::uint64_t end,
                   bool over) {
  const auto found = kv_.find(key);
  const bool present = found != kv_.end();
  Outcome outcome;
  if (flags & statemachine::kv::kReturnOld) {
    outcome.reply = present ? std::string(1, '\1') + found->second : std::string();
  }
  if ((flags & statemachine::kv::kNotExists) && present) {
    outcome.status = CommandStatus::kRefused;
  } else if ((flags & statemachine::kv::kExists) && !present) {
    outcome.status = CommandStatus::kNotFound;
  } else if (over) {
    if (present) remove(found);
  } else if (!store(key, std::move(value), end)) {
    return {CommandStatus::kNoSpace, ""};
  }
  return outcome;
}

Outcome Model::increment(const std::string& key, std::int64_t by) {
  const auto found = kv_.find(key);
  const auto before = found == kv_.end() ? std::int64_t{0} : parse_integer(found->second);
  std::int64_t after = 0;
  if (!before) return {CommandStatus::kRefused, std::string(1, '\1')};
  const std::int64_t extra = feature_level_ >= consensus::kTestLevel ? 1 : 0;
  if (__builtin_add_overflow(*before, by, &after) || __builtin_add_overflow(after, extra, &after)) {
    return {CommandStatus::kRefused, std::string(1, '\2')};
  }
  if (!store(key, std::to_string(after), end_of(key))) return {CommandStatus::kNoSpace, ""};
  return number(static_cast<std::uint64_t>(after));
}

Outcome Model::write_range(const std::string& key, std::int64_t offset, const std::string& value) {
  const auto found = kv_.find(key);
  if (value.empty()) return number(found == kv_.end() ? 0 : found->second.size());
  CHECK(offset >= 0);
  const auto from = static_cast<std::size_t>(offset);
  if (from + value.size() > statemachine::kv::kValueBytesMax) return {CommandStatus::kTooLarge, ""};
  std::string text = found == kv_.end() ? std::string() : found->second;
  if (text.size() < from + value.size()) text.resize(from + value.size());
  text.replace(from, value.size(), value);
  const std::size_t bytes = text.size();
  if (!store(key, std::move(text), end_of(key))) return {CommandStatus::kNoSpace, ""};
  return number(bytes);
}

Outcome Model::apply_kv_timed(statemachine::kv::KvOp op, std::uint8_t flags, const Times& times,
                              const std::string& key, const std::string& value) {
  const auto found = kv_.find(key);
  const bool present = found != kv_.end();
  const std::uint64_t now = std::max(kv_now_, static_cast<std::uint64_t>(times.first));
  const bool absolute = (flags & statemachine::kv::kAbsolute) != 0;
  const std::uint64_t end = static_cast<std::uint64_t>(times.last) + (absolute ? 0 : now);
  const bool over = end != 0 && end <= now;
  switch (op) {
    case KvOp::kTime:
      return set_time(times.first);
    case KvOp::kPutTimed:
      if ((flags & statemachine::kv::kKeepExpiry) != 0) return put(flags, key, value, end_of(key));
      return put(flags, key, value, end, over);
    case KvOp::kExpire:
      if (!present) return {CommandStatus::kNotFound, ""};
      return expire(flags, key, end, over);
    case KvOp::kReadAndExpire: {
      if (!present) return {CommandStatus::kNotFound, ""};
      const std::string before = found->second;
      const Outcome outcome = expire(0, key, end, over);
      return {outcome.status, outcome.status == CommandStatus::kOk ? before : ""};
    }
    case KvOp::kExpiry: {
      if (!present) return {CommandStatus::kNotFound, ""};
      Outcome outcome = number(end_of(key));
      append_number(outcome.reply, end_of(key) > now ? end_of(key) - now : 0, 8);
      return outcome;
    }
    default:
      CHECK(!"a kv command that the model does not know");
  }
}

Outcome Model::apply_kv(Bytes body) {
  Reader reader(body);
  const auto op = static_cast<KvOp>(reader.number(1));
  const auto flags = static_cast<std::uint8_t>(reader.number(1));
  const auto [key_bytes, value_bytes, expected_bytes] = read_lengths(reader);
  const std::uint32_t arguments = statemachine::kv::argument_count(op);
  const auto first = static_cast<std::int64_t>(arguments >= 1 ? reader.number(8) : 0);
  const auto last = static_cast<std::int64_t>(arguments >= 2 ? reader.number(8) : 0);
  const std::string key = reader.text(key_bytes);
  const std::string value = reader.text(value_bytes);
  const std::string expected = reader.text(expected_bytes);
  if (key.starts_with(kRedisKeyPrefix)) return redis_.apply_native(op, key, value, first, last);
  const auto found = kv_.find(key);
  const bool present = found != kv_.end();
  switch (op) {
    case KvOp::kPut:
      return put(flags, key, value);
    case KvOp::kRead:
      if (!present) return {CommandStatus::kNotFound, ""};
      return {CommandStatus::kOk, found->second};
    case KvOp::kRemove:
      if (!present) return {CommandStatus::kNotFound, ""};
      remove(found);
      return {};
    case KvOp::kReadAndRemove: {
      if (!present) return {CommandStatus::kNotFound, ""};
      Outcome outcome{CommandStatus::kOk, found->second};
      remove(found);
      return outcome;
    }
    case KvOp::kCompareAndSet:
      if (!present) return {CommandStatus::kNotFound, ""};
      if (found->second != expected) return {CommandStatus::kRefused, found->second};
      return {store(key, value, end_of(key)) ? CommandStatus::kOk : CommandStatus::kNoSpace, ""};
    case KvOp::kIncrement:
      return increment(key, first);
    case KvOp::kAppend: {
      const std::size_t before = present ? found->second.size() : 0;
      if (before + value.size() > statemachine::kv::kValueBytesMax) {
        return {CommandStatus::kTooLarge, ""};
      }
      if (!store(key, present ? found->second + value : value, end_of(key))) {
        return {CommandStatus::kNoSpace, ""};
      }
      return number(before + value.size());
    }
    case KvOp::kReadRange: {
      const auto size = static_cast<std::int64_t>(present ? found->second.size() : 0);
      const std::int64_t from = std::max<std::int64_t>(first < 0 ? first + size : first, 0);
      std::int64_t to = last < 0 ? std::max<std::int64_t>(last + size, 0) : last;
      to = std::min(to, size - 1);
      // Both ends beyond the beginning name nothing, as in GETRANGE.
      if (size == 0 || from > to || (first < 0 && last < 0 && first > last)) return {};
      return {CommandStatus::kOk, found->second.substr(static_cast<std::size_t>(from),
                                                       static_cast<std::size_t>(to - from + 1))};
    }
    case KvOp::kWriteRange:
      return write_range(key, first, value);
    case KvOp::kLength:
      return number(present ? found->second.size() : 0);
    case KvOp::kCount:
      return number(kv_.size() + redis_.size());
    case KvOp::kClear:
      redis_.clear();
      kv_.clear();
      kv_ends_.clear();
      kv_weight_ = 0;
      return {};
    default:
      return apply_kv_timed(op, flags, {first, last}, key, value);
  }
}

Outcome Model::move(Bytes body) {
  std::vector<std::string> keys;
  for_items(body, [&](std::string key, const std::string&) { keys.push_back(std::move(key)); });
  const auto source = kv_.find(keys[0]);
  if (source == kv_.end()) return {CommandStatus::kNotFound, ""};
  const bool only_if_absent = (static_cast<int>(body[1]) & statemachine::kv::kNotExists) != 0;
  if (only_if_absent && kv_.contains(keys[1])) return {CommandStatus::kRefused, ""};
  if (keys[0] == keys[1]) return {};
  const std::string value = source->second;
  const std::uint64_t end = end_of(keys[0]);
  const bool moves = kv_op(body) == KvOp::kMove;
  WatchModel watches_before = watches_;
  if (moves) remove(source);
  if (store(keys[1], value, end)) return {};
  if (moves) {
    // The source comes back even if the store was over its limit, and counts as unchanged.
    const std::uint64_t limit = std::exchange(limits_.kv, Limits{}.kv);
    store(keys[0], value, end);
    limits_.kv = limit;
    watches_ = std::move(watches_before);
  }
  return {CommandStatus::kNoSpace, ""};
}

Outcome Model::watch(Bytes body) {
  Outcome outcome;
  for_items(body, [&](const std::string& key, const std::string&) {
    watches_.watch(key);
    const std::string version = watches_.version_of(key, kv_.contains(key));
    append_number(outcome.reply, version.size(), 4);
    append_number(outcome.reply, key.size(), 4);
    outcome.reply += key + version;
  });
  return outcome;
}

Outcome Model::unchanged(Bytes body) const {
  bool is_same = true;
  for_items(body, [&](const std::string& key, const std::string& version) {
    is_same &= watches_.is_watched(key) && watches_.version_of(key, kv_.contains(key)) == version;
  });
  return {is_same ? CommandStatus::kOk : CommandStatus::kRefused, ""};
}

Outcome Model::apply_kv_items(Bytes body) {
  const KvOp op = kv_op(body);
  if (op == KvOp::kMove || op == KvOp::kCopy) return move(body);
  if (op == KvOp::kWatchKeys) return watch(body);
  if (op == KvOp::kUnchanged) return unchanged(body);
  const auto flags = std::to_integer<std::uint8_t>(body[1]);
  std::uint64_t present = 0;
  std::uint64_t growth = 0;  // as if all were new
  std::string many;
  for_items(body, [&](const std::string& key, const std::string& value) {
    growth += kv_weight(key.size(), value.size());
    const auto found = kv_.find(key);
    append_number(many, found == kv_.end() ? 0xffffffff : found->second.size(), 4);
    if (found == kv_.end()) return;
    many += found->second;
    ++present;
    if (op == KvOp::kRemoveMany) remove(found);
  });
  switch (op) {
    case KvOp::kExist:
    case KvOp::kRemoveMany:
      return number(present);
    case KvOp::kReadMany:
      if (many.size() > reply_bytes_max_) return {CommandStatus::kTooLarge, ""};
      return {CommandStatus::kOk, many};
    case KvOp::kPutMany:
      if ((flags & statemachine::kv::kNotExists) && present != 0) {
        return {CommandStatus::kRefused, ""};
      }
      if (kv_counted_weight() + growth > limits_.kv) return {CommandStatus::kNoSpace, ""};
      for_items(body, [&](const std::string& key, std::string value) {
        CHECK(store(key, std::move(value), 0));
      });
      return {};
    default:
      CHECK(!"a kv command that the model does not know");
  }
}

Outcome Model::range(std::uint64_t first, std::uint64_t last, std::uint32_t limit,
                     std::uint32_t bytes_limit) const {
  const std::uint32_t wanted = std::max(bytes_limit, statemachine::btree::kRangeBytesLeast);
  const std::uint32_t room =
      bytes_limit == 0 ? reply_bytes_max_ : std::min(wanted, reply_bytes_max_);
  std::string entries;
  std::uint32_t count = 0;
  bool more = false;
  for (auto at = btree_.lower_bound(first); at != btree_.end() && at->first <= last; ++at) {
    if ((limit != 0 && count == limit) || 8 + entries.size() + 10 + at->second.size() > room) {
      more = true;
      break;
    }
    append_number(entries, at->first, 8);
    append_number(entries, at->second.size(), 2);
    entries += at->second;
    ++count;
  }
  Outcome outcome;
  append_number(outcome.reply, count, 4);
  append_number(outcome.reply, more ? 1 : 0, 4);
  outcome.reply += entries;
  return outcome;
}

Outcome Model::apply_btree(Bytes body) {
  Reader reader(body);
  const auto op = static_cast<BtreeOp>(reader.number(1));
  reader.number(1);
  const auto value_bytes = reader.number(2);
  const auto limit = static_cast<std::uint32_t>(reader.number(4));
  const std::uint64_t key = reader.number(8);
  const auto found = btree_.find(key);
  const auto absent = found == btree_.end();
  switch (op) {
    case BtreeOp::kInsert: {
      const std::uint64_t old = absent ? 0 : btree_weight(found->second.size());
      const std::uint64_t weight = btree_weight_ - old + btree_weight(value_bytes);
      if (weight > btree_weight_ && weight > limits_.btree) return {CommandStatus::kNoSpace, ""};
      btree_weight_ = weight;
      btree_[key] = reader.text(value_bytes);
      return number(absent ? 1 : 0);
    }
    case BtreeOp::kDelete:
      if (absent) return {CommandStatus::kNotFound, ""};
      btree_weight_ -= btree_weight(found->second.size());
      btree_.erase(found);
      return {};
    case BtreeOp::kRead:
      if (absent) return {CommandStatus::kNotFound, ""};
      return {CommandStatus::kOk, found->second};
    case BtreeOp::kRange: {
      const std::uint64_t last = reader.number(8);
      return range(key, last, limit, static_cast<std::uint32_t>(reader.number(4)));
    }
    case BtreeOp::kCount: {
      const std::uint64_t last = reader.number(8);
      if (last < key) return number(0);
      return number(static_cast<std::uint64_t>(
          std::distance(btree_.lower_bound(key), btree_.upper_bound(last))));
    }
    case BtreeOp::kClear:
      btree_.clear();
      btree_weight_ = 0;
      return {};
  }
  CHECK(!"a btree command that the model does not know");
}

Outcome Model::apply_atomic(Bytes body) {
  constexpr std::size_t kHead = 8;  // before the reply of each part
  Outcome outcome;
  std::size_t heads_left = 0;
  for_parts(body, [&](std::uint8_t, Bytes) { heads_left += kHead; });
  bool is_condition = body[1] == std::byte{1};
  for_parts(body, [&](std::uint8_t service, Bytes part) {
    if (outcome.status != CommandStatus::kOk) return;
    Outcome one = apply(service, part);
    if (std::exchange(is_condition, false) && one.status != CommandStatus::kOk) {
      outcome.status = CommandStatus::kRefused;
      return;
    }
    const std::size_t bytes = (one.reply.size() + 7) & ~std::size_t{7};
    if (outcome.reply.size() + heads_left + bytes > reply_bytes_max_) {
      one = {CommandStatus::kReplyDropped, ""};
    }
    heads_left -= kHead;
    append_number(outcome.reply, 0, 2);
    append_number(outcome.reply, static_cast<std::uint8_t>(one.status), 2);
    append_number(outcome.reply, one.reply.size(), 4);
    outcome.reply += one.reply;
    outcome.reply.resize((outcome.reply.size() + 7) & ~std::size_t{7});
  });
  return outcome;
}

std::uint64_t Model::hash() const {
  CHECK(redis_.size() == 0);
  std::uint64_t sum = 0;
  for (const auto& [key, value] : kv_) {
    sum += dataplane::hash_bytes(as_bytes(value), dataplane::hash_bytes(as_bytes(key), 1)) *
           (2 * end_of(key) + 1);
  }
  sum += kv_now_;
  sum += watches_.hash();
  for (const auto& [key, value] : btree_) {
    sum += dataplane::hash_bytes(as_bytes(value), key * 0x9e3779b97f4a7c15ull + 2);
  }
  return sum;
}

std::vector<std::string> touched(std::uint8_t service, Bytes body) {
  std::vector<std::string> keys;
  if (service == kKvService) {
    if (RedisRequest::is_one(body)) return {"*kv"};
    const KvOp op = kv_op(body);
    if (op == KvOp::kCount || op == KvOp::kClear || op == KvOp::kTime || op == KvOp::kWatchKeys)
      return {"*kv"};
    if (statemachine::kv::has_items(op)) {
      for_items(body, [&](std::string key, const std::string&) { keys.push_back("kv " + key); });
      return keys;
    }
    Reader reader(body);
    reader.number(2);
    const std::uint64_t key_bytes = read_lengths(reader).key;
    for (std::uint32_t i = 0; i < statemachine::kv::argument_count(op); ++i) reader.number(8);
    return {"kv " + reader.text(key_bytes)};
  }
  if (service == kBtreeService) {
    const auto op = static_cast<BtreeOp>(body[0]);
    if (op >= BtreeOp::kRange) return {"*bt"};
    Reader reader(body);
    reader.number(8);
    return {"bt " + std::to_string(reader.number(8))};
  }
  for_parts(body, [&](std::uint8_t part_service, Bytes part) {
    for (std::string& key : touched(part_service, part)) keys.push_back(std::move(key));
  });
  return keys;
}

void for_each_part(std::uint8_t service, Bytes body,
                   const std::function<void(std::uint8_t service, Bytes part)>& each) {
  service == statemachine::kSystemService ? for_parts(body, each) : each(service, body);
}

bool changes_nothing(std::uint8_t service, Bytes body) {
  if (service == kKvService && RedisRequest::is_one(body)) return !RedisRequest(body).writes();
  if (service == kKvService) return statemachine::kv::read_only(kv_op(body));
  if (service == kBtreeService) {
    return statemachine::btree::read_only(static_cast<BtreeOp>(body[0]));
  }
  bool nothing = true;
  for_parts(body, [&](std::uint8_t part_service, Bytes part) {
    nothing &= changes_nothing(part_service, part);
  });
  return nothing;
}

}  // namespace annulus::history
