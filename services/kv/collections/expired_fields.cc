#include "services/kv/collections/expired_fields.h"

#include <algorithm>

#include "services/kv/collections/fields.h"

namespace annulus::statemachine::kv {
namespace {

/// The step grows with the backlog, so that many small hashes make only a short pause.
constexpr std::uint64_t kSweptFieldsLeast = 32;
constexpr std::uint64_t kSweptFieldsShare = 32;
constexpr std::uint64_t kSweptFieldsMax = 1'024;

void open_timed_hash(Collection& hash, KvTable& table, KvTable::Owner& owner,
                     const KvEntry& entry) {
  const Bytes key = entry.key_span();
  hash.open(table, owner, as_text(key), table.place_hash(key), KvType::kHash, &entry);
}

}  // namespace

std::uint64_t count_expired_fields(KvTable& table, KvTable::Owner& owner, const KvEntry& entry) {
  Collection hash;
  open_timed_hash(hash, table, owner, entry);
  return Fields(hash).count_expired();
}

bool sweep_expired_fields(KvTable& table, KvTable::Owner& owner, const KvEntry& entry,
                          std::int64_t& budget) {
  Collection hash;
  open_timed_hash(hash, table, owner, entry);
  Fields fields(hash);
  const std::uint64_t step =
      std::min(kSweptFieldsLeast + fields.count_expired() / kSweptFieldsShare, kSweptFieldsMax);
  budget -= static_cast<std::int64_t>(fields.remove_expired(step));
  CHECK(fields.has_removed_expired() && !hash.empty());
  const bool has_more = fields.count_expired() != 0;
  hash.commit();
  return has_more;
}

}  // namespace annulus::statemachine::kv
