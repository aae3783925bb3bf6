// OBJECT and MEMORY USAGE: what tools ask about how a key is stored.
#include <array>
#include <string>

#include "services/kv/eviction/victims.h"
#include "services/redis/call.h"
#include "services/redis/executor.h"
#include "services/redis/families.h"
#include "services/redis/keys/key_transfer.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// Replies null if it returns null.
const KvEntry* inspected_entry(Call& call) {
  const KvEntry* const entry = find_entry(call.keys(), call[2]);
  if (entry == nullptr) call.reply().null();
  return entry;
}

/// Clients know only Redis's names, so this gives the one that comes closest.
std::string_view encoding_of(const KvEntry& entry) {
  constexpr std::uint32_t kEmbeddedBytesMax = 44;
  const bool is_packed = entry.tree() == nullptr;
  switch (entry.type()) {
    case KvType::kList:
      return "quicklist";
    case KvType::kSet:
      return "hashtable";
    case KvType::kSortedSet:
      return is_packed ? "listpack" : "skiplist";
    case KvType::kHash:
      if (is_packed && entry.has_field_times()) return "listpackex";
      return is_packed ? "listpack" : "hashtable";
    case KvType::kStream:
      return "stream";
    case KvType::kString:
      break;
  }
  if (entry.value_bytes() > kEmbeddedBytesMax) return "raw";
  std::int64_t number = 0;
  return parse_integer(as_text(entry.tail_span()), number) ? "int" : "embstr";
}

void object_encoding(Call& call) {
  if (const KvEntry* const entry = inspected_entry(call)) call.reply().bulk(encoding_of(*entry));
}

void object_refcount(Call& call) {
  if (inspected_entry(call) != nullptr) call.reply().integer(1);
}

/// Answers OBJECT FREQ or OBJECT IDLETIME. Without a record, the key looks as if it were new.
void describe_use(Call& call, bool wants_frequency) {
  const KvEntry* const entry = inspected_entry(call);
  if (entry == nullptr) return;
  const KvTable& table = call.keys().table();
  const std::uint32_t key_class = class_of(table.place_hash(entry->key_span()));
  if (wants_frequency != is_lfu(policy_of(table, key_class))) {
    return call.error(
        std::string("ERR An LFU maxmemory policy is ") +
        (wants_frequency ? "not selected, access frequency" : "selected, idle time") +
        " not tracked. Please note that when switching between policies at runtime LRU and LFU "
        "data will take some time to adjust.");
  }
  UseRecorder& uses = call.executor().uses();
  const UseTime now = uses.now(key_class);
  const Use use = uses.inspect(entry->key_span()).value_or(Use{.time = now});
  call.reply().integer(wants_frequency ? use.frequency_at(now)
                                       : use.idle_at(now) / (1'000 / kUseTimeMs));
}

void object_idletime(Call& call) { describe_use(call, false); }
void object_freq(Call& call) { describe_use(call, true); }

/// The weight is known exactly, so the number of samples is only checked.
void memory_usage(Call& call) {
  for (std::size_t i = 3; i < call.size(); i += 2) {
    if (!call.is(i, "SAMPLES") || i + 1 == call.size()) return call.error(kSyntaxError);
    std::int64_t samples = 0;
    if (!call.integer(i + 1, samples)) return;
    if (samples < 0) return call.error(kSyntaxError);
  }
  if (const KvEntry* const entry = inspected_entry(call)) {
    call.reply().integer(counted_weight(*entry, call.keys().rules()));
  }
}

constexpr KeyRange kInspectedKey{2, 2, 1};

// clang-format off
constexpr auto kObjectCommands = std::to_array<CommandInfo>({
    {"object", -2, 0, kNoKeys, nullptr, "2.2.3", "generic",
     "Describe how a key is stored"},
    {"object|encoding", 3, kReads | kHidesContent, kInspectedKey, object_encoding, "2.2.3",
     "generic", "Return Redis's name for the form in which a key is stored"},
    {"object|refcount", 3, kReads | kHidesContent, kInspectedKey, object_refcount, "2.2.3",
     "generic", "Return 1, because keys never share a value"},
    {"object|idletime", 3, kReads | kHidesContent, kInspectedKey, object_idletime, "2.2.3",
     "generic", "Return the seconds since a key was last used"},
    {"object|freq", 3, kReads | kHidesContent, kInspectedKey, object_freq, "4.0.0", "generic",
     "Return how often a key is used, on a logarithmic scale"},
    {"memory", -2, 0, kNoKeys, nullptr, "4.0.0", "server",
     "Describe the use of memory"},
    {"memory|usage", -3, kReads | kHidesContent, kInspectedKey, memory_usage, "4.0.0", "server",
     "Return how many bytes a key counts towards the memory limit"},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> object_commands() { return kObjectCommands; }

}  // namespace annulus::statemachine::kv::redis
