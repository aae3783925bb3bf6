#include "tools/cli/follow/value_digest.h"

#include <algorithm>
#include <bit>
#include <cmath>
#include <numeric>

#include "dataplane/hash.h"
#include "services/redis/hyperloglog/hyperloglog.h"

namespace annulus::tools {
namespace {

/// A payload takes at most about so much for an element, besides its text.
constexpr std::uint64_t kElementOverheadBytes = 16;

std::uint64_t hash_stream_id(ValueDigest::StreamId id, std::uint64_t seed) {
  return hash_text(statemachine::kv::redis::StreamIdText(id).view(), seed);
}

std::uint64_t hash_string_value(std::string_view text) {
  using statemachine::kv::redis::HyperLogLog;
  const std::optional<HyperLogLog> counter =
      HyperLogLog::is_recognized(text) ? HyperLogLog::decode(std::string(text)) : std::nullopt;
  if (!counter) return hash_text(text, 0);
  std::string zeros = "HYLL";
  zeros.resize(HyperLogLog::kDenseBytes);
  HyperLogLog dense = *HyperLogLog::decode(std::move(zeros));
  dense.merge(*counter);
  return hash_text(dense.encode().substr(HyperLogLog::kHeadBytes), 1);
}

}  // namespace

std::uint64_t hash_text(std::string_view text, std::uint64_t seed) {
  return dataplane::hash_bytes(std::as_bytes(std::span(text)), seed);
}

/// Distances differ by a few units in the last place, and by more near the opposite side of the
/// earth. The tolerance is some thousand units.
bool ValueDigest::Outline::is_near(const Outline& other) const {
  return hash == other.hash && std::abs(fractions - other.fractions) <= 1e-12L * magnitudes;
}

std::uint64_t ValueDigest::result() const {
  return hash_stream_id(last_id_, std::accumulate(groups_.begin(), groups_.end(), sum_));
}

std::vector<ValueDigest::ExpiringField> ValueDigest::take_expiring_fields() {
  std::ranges::sort(expiring_fields_);
  return std::exchange(expiring_fields_, {});
}

Status ValueDigest::on_element(std::string_view element) {
  using statemachine::kv::KvType;
  if (type_ == KvType::kList) ++list_length_;
  bytes_ += element.size() + kElementOverheadBytes;
  sum_ += type_ == KvType::kString ? hash_string_value(element)
                                   : hash_text(element, hash_text({}, list_length_));
  return {};
}

Status ValueDigest::on_field(std::string_view field, std::string_view value,
                             std::int64_t expiry_ms) {
  const std::uint64_t hash = hash_text(value, hash_text(field, 0));
  if (expiry_ms == rdb::kPersistentField) {
    sum_ += hash;
  } else {
    expiring_fields_.emplace_back(expiry_ms, hash);
  }
  return {};
}

Status ValueDigest::on_member(std::string_view member, double score) {
  // Redis's compact encoding drops the sign of a zero.
  const std::uint64_t hash =
      hash_text(member, hash_text({}, score == 0 ? 0 : std::bit_cast<std::uint64_t>(score)));
  sum_ += hash;
  bytes_ += member.size() + kElementOverheadBytes;
  if (score == std::trunc(score)) {
    outline_.hash += hash;
    return {};
  }
  const std::uint64_t member_hash = hash_text(member, 0);
  const long double weighted = score * (1 + static_cast<long double>(member_hash) * 0x1p-64L);
  outline_.hash += member_hash;
  outline_.fractions += weighted;
  outline_.magnitudes += std::abs(weighted);
  return {};
}

Status ValueDigest::on_entry(StreamId id, std::span<const std::string_view> fields) {
  std::uint64_t hash = hash_stream_id(id, 0);
  for (const std::string_view field : fields) hash = hash_text(field, hash);
  sum_ += hash;
  return {};
}

Status ValueDigest::on_counters(const rdb::Counters& counters) {
  last_id_ = counters.last_id;
  return {};
}

Status ValueDigest::on_group(const rdb::Group& group) {
  const std::uint64_t name = hash_text(group.name, 0);
  groups_.insert(hash_stream_id(group.last_delivered, name));
  for (const rdb::Group::Pending& entry : group.pending) {
    sum_ += hash_text(group.consumers[entry.consumer].name, hash_stream_id(entry.id, name));
  }
  return {};
}

}  // namespace annulus::tools
