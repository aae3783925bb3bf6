// The commands for hashes.
#include <array>
#include <cmath>
#include <set>
#include <string>
#include <vector>

#include "services/kv/collections/fields.h"
#include "services/redis/elements.h"
#include "services/redis/extended_precision.h"
#include "services/redis/families.h"

namespace annulus::statemachine::kv::redis {
namespace {

void notify_of_stored_fields(Call& call, const Fields& fields, std::string_view event) {
  if (call.events() == nullptr) return;
  if (fields.has_removed_expired()) call.notify(kHashEvents, "hexpired", call[1]);
  call.notify(kHashEvents, event, call[1]);
}

/// Returns how many fields were new, or nothing after an error.
std::optional<std::uint64_t> set_fields(Call& call) {
  if (call.size() % 2 != 0) {
    call.arity_error();
    return std::nullopt;
  }
  Collection* const hash = call.open(1, KvType::kHash);
  if (hash == nullptr) return std::nullopt;
  Fields fields(*hash);
  std::uint64_t added = 0;
  for (std::size_t i = 2; i < call.size(); i += 2) {
    added += fields.put(call[i], call[i + 1]) ? 1 : 0;
  }
  notify_of_stored_fields(call, fields, "hset");
  return added;
}

void hset(Call& call) {
  if (const auto added = set_fields(call)) call.reply().count(*added);
}

void hmset(Call& call) {
  if (set_fields(call)) call.reply().ok();
}

void hsetnx(Call& call) {
  Collection* const hash = call.open(1, KvType::kHash);
  if (hash == nullptr) return;
  Fields fields(*hash);
  const bool is_added = fields.add(call[2], call[3]);
  if (is_added) notify_of_stored_fields(call, fields, "hset");
  call.reply().integer(is_added ? 1 : 0);
}

void write_fields(Call& call, Collection& hash) {
  Fields fields(hash);
  for (std::size_t i = 2; i < call.size() && !call.reply().overflowed(); ++i) {
    const std::optional<std::string_view> value = fields.find(call[i]);
    value ? call.reply().bulk(*value) : call.reply().null();
  }
}

void hget(Call& call) {
  if (Collection* const hash = call.open(1, KvType::kHash)) write_fields(call, *hash);
}

void hmget(Call& call) {
  Collection* const hash = call.open(1, KvType::kHash);
  if (hash == nullptr) return;
  call.reply().array(call.size() - 2);
  write_fields(call, *hash);
}

void hdel(Call& call) {
  Collection* const hash = call.open(1, KvType::kHash);
  if (hash == nullptr) return;
  Fields fields(*hash);
  std::uint64_t removed = 0;
  for (std::size_t i = 2; i < call.size(); ++i) removed += fields.remove(call[i]) ? 1 : 0;
  if (removed != 0) call.notify(kHashEvents, "hdel", call[1]);
  call.reply().count(removed);
}

void hlen(Call& call) {
  if (Collection* const hash = call.open(1, KvType::kHash)) {
    call.reply().count(Fields(*hash).size());
  }
}

void hstrlen(Call& call) {
  Collection* const hash = call.open(1, KvType::kHash);
  if (hash == nullptr) return;
  call.reply().count(Fields(*hash).find(call[2]).value_or("").size());
}

void hexists(Call& call) {
  Collection* const hash = call.open(1, KvType::kHash);
  if (hash == nullptr) return;
  call.reply().integer(Fields(*hash).contains(call[2]) ? 1 : 0);
}

/// A value that the reply leaves out is not read, because the reply limit would not bound that.
Item hash_item(const Collection& hash, std::uint64_t rank, bool with_value) {
  return with_value ? hash.at(rank) : Item{hash.key_at(rank), {}};
}

void write_hash(Call& call, bool with_fields, bool with_values) {
  Collection* const hash = call.open(1, KvType::kHash);
  if (hash == nullptr) return;
  Output& reply = call.reply();
  Fields fields(*hash);
  const std::uint64_t size = fields.size();
  const bool has_expired = fields.first_rank() + size != hash->size();
  with_fields&& with_values ? reply.map(size) : reply.array(size);
  for (std::uint64_t rank = fields.first_rank(); rank < hash->size() && !reply.overflowed();
       ++rank) {
    if (has_expired && fields.has_expired_at(rank)) continue;
    const Item item = hash_item(*hash, rank, with_values);
    if (with_fields) reply.bulk(element_in(item.key));
    if (with_values) reply.bulk(item.value);
  }
}

void hkeys(Call& call) { write_hash(call, true, false); }
void hvals(Call& call) { write_hash(call, false, true); }
void hgetall(Call& call) { write_hash(call, true, true); }

void hincrby(Call& call) {
  std::int64_t summand = 0;
  if (!call.integer(3, summand)) return;
  Collection* const hash = call.open(1, KvType::kHash);
  if (hash == nullptr) return;
  Fields fields(*hash);
  std::int64_t sum = 0;
  if (!parse_integer(fields.find(call[2]).value_or("0"), sum)) {
    return call.error("ERR hash value is not an integer");
  }
  if (__builtin_add_overflow(sum, summand, &sum)) {
    return call.error("ERR increment or decrement would overflow");
  }
  fields.put(call[2], NumberText(sum).view(), Fields::kSameExpiry);
  notify_of_stored_fields(call, fields, "hincrby");
  call.reply().integer(sum);
}

void hincrbyfloat(Call& call) {
  long double summand = 0;
  if (!parse_long_double(call[3], summand)) return call.error(kNotFloat);
  if (std::isinf(summand)) return call.error("ERR value is NaN or Infinity");
  Collection* const hash = call.open(1, KvType::kHash);
  if (hash == nullptr) return;
  Fields fields(*hash);
  long double sum = 0;
  if (!parse_long_double(fields.find(call[2]).value_or("0"), sum)) {
    return call.error("ERR hash value is not a float");
  }
  sum = add_extended(sum, summand);
  if (!std::isfinite(sum)) return call.error("ERR increment would produce NaN or Infinity");
  const std::string text = format_long_double(sum);
  call.reply().bulk(text);
  if (call.reply().overflowed()) return;
  fields.put(call[2], text, Fields::kSameExpiry);
  notify_of_stored_fields(call, fields, "hincrbyfloat");
}

/// A short number with an exponent can give a sum of nearly 5,000 digits.
std::uint32_t hincrbyfloat_growth(Arguments arguments) {
  return static_cast<std::uint32_t>(arguments[1].size() + arguments[2].size() + 5'200);
}

/// Turns random numbers below size() into the ranks of fields that have not expired.
class RandomFields {
 public:
  /// `count` is that of HRANDFIELD.
  RandomFields(Call& call, Collection& hash, std::int64_t count)
      : call_(call),
        fields_(hash),
        size_(fields_.size()),
        stored_(hash.size() - fields_.first_rank()),
        may_repeat_(count < 0) {
    // Drawing until a live field comes up is faster than listing them, unless many are wanted.
    constexpr std::uint64_t kDrawnShare = 16;
    if (size_ == stored_ || static_cast<std::uint64_t>(std::abs(count)) < size_ / kDrawnShare)
      return;
    for (std::uint64_t rank = fields_.first_rank(); rank < hash.size(); ++rank) {
      if (!fields_.has_expired_at(rank)) live_.push_back(rank);
    }
  }

  std::uint64_t size() const { return size_; }
  std::uint64_t rank_for(std::uint64_t number) {
    if (size_ == stored_) return fields_.first_rank() + number;
    if (!live_.empty()) return live_[number];
    for (;;) {
      const std::uint64_t rank = fields_.first_rank() + call_.random(stored_);
      if (!fields_.has_expired_at(rank) && (may_repeat_ || drawn_.insert(rank).second)) return rank;
    }
  }

 private:
  Call& call_;
  Fields fields_;
  std::uint64_t size_;
  std::uint64_t stored_;
  bool may_repeat_;
  std::vector<std::uint64_t> live_;
  std::set<std::uint64_t> drawn_;
};

void hrandfield(Call& call) {
  std::optional<RandomCount> count;
  if (call.size() > 2 && !(count = RandomCount::parse(call, "withvalues"))) return;
  Collection* const hash = call.open(1, KvType::kHash);
  if (hash == nullptr) return;
  Output& reply = call.reply();
  RandomFields fields(call, *hash, count ? count->count : -1);
  if (!count) {
    if (hash->empty()) return reply.null();
    return reply.bulk(element_in(hash->key_at(fields.rank_for(call.random(fields.size())))));
  }
  count->reply(call, fields.size(), [&](std::uint64_t number) {
    const Item item = hash_item(*hash, fields.rank_for(number), count->with_values);
    reply.bulk(element_in(item.key));
    if (count->with_values) reply.bulk(item.value);
  });
}

void hscan(Call& call) {
  scan_elements(call, KvType::kHash, {},
                [](Output& reply, std::string_view value) { reply.bulk(value); });
}

// clang-format off
constexpr auto kHashCommands = std::to_array<CommandInfo>({
    {"hset", -4, kWrites | kDenyOom | kFast, kFirstKey, hset, "2.0.0", "hash",
     "Store fields in a hash, and return how many were new"},
    {"hmset", -4, kWrites | kDenyOom | kFast, kFirstKey, hmset, "2.0.0", "hash",
     "Store fields in a hash"},
    {"hsetnx", 4, kWrites | kDenyOom | kFast, kFirstKey, hsetnx, "2.0.0", "hash",
     "Store a field unless the hash has it"},
    {"hget", 3, kReads | kFast, kFirstKey, hget, "2.0.0", "hash",
     "Return the value of a field"},
    {"hmget", -3, kReads | kFast, kFirstKey, hmget, "2.0.0", "hash",
     "Return the values of several fields"},
    {"hdel", -3, kWrites | kFast, kFirstKey, hdel, "2.0.0", "hash",
     "Remove fields, and return how many existed"},
    {"hlen", 2, kReads | kFast | kHidesContent, kFirstKey, hlen, "2.0.0", "hash",
     "Count the fields of a hash"},
    {"hstrlen", 3, kReads | kFast | kHidesContent, kFirstKey, hstrlen, "3.2.0", "hash",
     "Return the size of a field's value in bytes"},
    {"hexists", 3, kReads | kFast | kHidesContent, kFirstKey, hexists, "2.0.0", "hash",
     "Tell whether a hash has a field"},
    {"hkeys", 2, kReads, kFirstKey, hkeys, "2.0.0", "hash",
     "List the fields of a hash"},
    {"hvals", 2, kReads, kFirstKey, hvals, "2.0.0", "hash",
     "List the values of a hash"},
    {"hgetall", 2, kReads, kFirstKey, hgetall, "2.0.0", "hash",
     "List the fields of a hash with their values"},
    {"hincrby", 4, kWrites | kDenyOom | kFast | kRevealsContent, kFirstKey, hincrby, "2.0.0",
     "hash", "Add a number to the integer in a field"},
    {"hincrbyfloat", 4, kWrites | kDenyOom | kFast | kRevealsContent, kFirstKey, hincrbyfloat,
     "2.6.0", "hash", "Add a number to the floating-point number in a field", hincrbyfloat_growth},
    {"hrandfield", -2, kReads, kFirstKey, hrandfield, "6.2.0", "hash",
     "Return fields that are chosen at random"},
    {"hscan", -3, kReads, kFirstKey, hscan, "2.8.0", "hash",
     "List the fields of a hash with their values, a few at a time"},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> hash_commands() { return kHashCommands; }

}  // namespace annulus::statemachine::kv::redis
