#include "services/redis/elements.h"

#include <charconv>
#include <set>

#include "services/kv/collections/fields.h"

namespace annulus::statemachine::kv::redis {

void append_element_hash(std::string& key, std::uint32_t hash) {
  key.resize(key.size() + kElementHashBytes);
  write_element_hash(&key[key.size() - kElementHashBytes], hash);
}

std::uint32_t element_hash_in(std::string_view key, std::size_t prefix_bytes) {
  std::uint32_t hash = 0;
  for (const char c : key.substr(prefix_bytes, kElementHashBytes)) {
    hash = hash << 8U | static_cast<std::uint8_t>(c);
  }
  return hash;
}

bool ElementScan::parse_cursor(Call& call) {
  const std::string_view text = call[2];
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), cursor);
  if (error == std::errc{} && end == text.data() + text.size()) return true;
  call.error("ERR invalid cursor");
  return false;
}

bool ElementScan::parse_options(Call& call) {
  for (std::size_t i = 3; i < call.size(); ++i) {
    const bool is_for_hash = call.is(i, "novalues");
    if ((is_for_hash || call.is(i, "noscores")) && call.keys().rules().has_redis_7_2()) {
      with_values = false;
      if (call.command().name == (is_for_hash ? "hscan" : "zscan")) continue;
      call.error(is_for_hash ? "ERR NOVALUES option can only be used in HSCAN"
                             : "ERR NOSCORES option can only be used in ZSCAN");
      return false;
    }
    const bool is_count = call.is(i, "count");
    if (i + 1 < call.size() && is_count && !call.integer(i + 1, count)) return false;
    if (i + 1 == call.size() || count < 1 || (!is_count && !call.is(i, "match"))) {
      call.error(kSyntaxError);
      return false;
    }
    ++i;
    if (is_count) continue;
    if (!call.accepts_pattern(i)) return false;
    pattern.reset();
    if (call[i] != "*") pattern.emplace(call[i], call.keys().rules());
  }
  return true;
}

void scan_elements(Call& call, KvType type, std::string_view prefix,
                   void (*write_value)(Output& reply, std::string_view value)) {
  ElementScan scan;
  if (!scan.parse_cursor(call)) return;
  Collection* const collection = call.open(1, type);
  if (collection == nullptr || (!collection->empty() && !scan.parse_options(call))) return;
  if (!scan.with_values) write_value = nullptr;
  std::string start(prefix);
  append_element_hash(start, static_cast<std::uint32_t>(scan.cursor));
  // As in Redis, a small collection is returned at once.
  const std::uint64_t most =
      collection->is_packed() ? collection->size() : static_cast<std::uint64_t>(scan.count);
  const bool is_unsorted = type == KvType::kHash && Fields::is_unsorted(*collection);
  Fields fields(*collection);  // For other types, it has no expiry times.
  const std::uint64_t first = is_unsorted ? fields.first_rank() : collection->lower_bound(start);
  std::uint64_t end = first;
  std::uint64_t next = 0;
  for (std::uint32_t last_hash = 0; end < collection->size(); ++end) {
    const std::string_view key = collection->key_at(end, start.size());
    if (!key.starts_with(prefix)) break;
    const std::uint32_t hash = element_hash_in(key, prefix.size());
    if (end - first >= most && hash != last_hash) {
      next = hash;
      break;
    }
    last_hash = hash;
  }
  Output& reply = call.reply();
  reply.array(2);
  reply.bulk(NumberText(next).view());
  const std::size_t mark = reply.mark();
  std::uint64_t written = 0;
  for (std::uint64_t rank = first; rank < end && !reply.overflowed(); ++rank) {
    if (fields.has_expired_at(rank)) continue;
    const Item item = collection->at(rank);
    const std::string_view element = element_in(item.key, prefix.size());
    if (!scan.matches(element)) continue;
    reply.bulk(element);
    if (write_value != nullptr) write_value(reply, item.value);
    written += write_value != nullptr ? 2 : 1;
  }
  reply.array_at(mark, written);
}

std::vector<std::uint64_t> distinct_random_ranks(Call& call, std::uint64_t size,
                                                 std::uint64_t count) {
  std::vector<std::uint64_t> ranks;
  if (count > size / 16) {
    for (std::uint64_t rank = 0; rank < size; ++rank) {
      if (call.random(size - rank) < count - ranks.size()) ranks.push_back(rank);
    }
    return ranks;
  }
  std::set<std::uint64_t> chosen;
  while (chosen.size() < count) chosen.insert(call.random(size));
  return {chosen.begin(), chosen.end()};
}

std::optional<RandomCount> RandomCount::parse(Call& call, std::string_view option) {
  RandomCount result;
  if (!call.integer(2, result.count)) return std::nullopt;
  result.with_values = !option.empty() && call.size() == 4 && call.is(3, option);
  std::string_view error;
  if (result.count == INT64_MIN) {
    error =
        "ERR value is out of range, value must between -9223372036854775807 and "
        "9223372036854775807";
  } else if (call.size() > 3 && !result.with_values) {
    error = kSyntaxError;
  } else if (result.with_values && std::abs(result.count) > INT64_MAX / 2) {
    error = "ERR value is out of range";
  }
  if (error.empty()) return result;
  call.error(error);
  return std::nullopt;
}

}  // namespace annulus::statemachine::kv::redis
