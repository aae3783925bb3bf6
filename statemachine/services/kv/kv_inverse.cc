#include "statemachine/services/kv/kv_inverse.h"

#include <cstring>

#include "dataplane/defect.h"

namespace annulus::statemachine::kv {

namespace {

/// The key and the old value follow.
struct InverseHead {
  std::uint64_t hash;
  Expiry expiry;
  KvWatches::Counts counts;
  std::uint32_t key_bytes;
  std::uint32_t had_entry;
};

}  // namespace

bool save_key(const KvTable& table, Bytes key, std::uint64_t hash,
              std::vector<std::byte>& inverse) {
  // An expired entry still counts towards the hash and the weight, so it is restored too.
  const KvEntry* entry = table.find_even_expired(table.locate(hash), key);
  if (DEFECT(kCollectionNotUndone) && entry != nullptr && entry->is_collection()) entry = nullptr;
  const KvValue value = table.value_of(entry);
  if (value.size() > kInverseValueBytesMax || (entry != nullptr && entry->is_collection())) {
    return false;
  }
  const InverseHead head{.hash = hash,
                         .expiry = entry == nullptr ? kNoExpiry : entry->expiry(),
                         .counts = table.watches().counts(hash),
                         .key_bytes = static_cast<std::uint32_t>(key.size()),
                         .had_entry = entry == nullptr ? 0u : 1u};
  const std::size_t begin = inverse.size();
  inverse.resize(begin + sizeof(head) + key.size() + value.size());
  const std::span<std::byte> to = std::span{inverse}.subspan(begin);
  std::memcpy(to.data(), &head, sizeof(head));
  std::memcpy(to.data() + sizeof(head), key.data(), key.size());
  value.copy(0, to.subspan(sizeof(head) + key.size()));
  return true;
}

void restore_key(KvTable& table, KvTable::Owner& owner, Bytes inverse) {
  InverseHead head{};
  CHECK(inverse.size() > sizeof(head));
  std::memcpy(&head, inverse.data(), sizeof(head));
  const Bytes key = inverse.subspan(sizeof(head), head.key_bytes);
  const Bytes value = inverse.subspan(sizeof(head) + head.key_bytes);
  owner.weight_max = KvTable::kNoLimit;
  if (head.had_entry != 0) {
    CHECK(table.store(owner, table.locate(head.hash), key, value, head.expiry));
  } else {
    table.remove(owner, table.locate(head.hash), key);
  }
  table.watches().set_counts(head.hash, head.counts);
}

}  // namespace annulus::statemachine::kv
