// Collects the keyspace events of one command, and publishes them when it has ended. They become
// messages in the pub/sub hub, which is replicated state, so each is delivered once however many
// replicas there are. With kAsOutputs they go there as outputs, and this class changes no key.
// Without it the command may touch any key, and this class writes to the hub.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <memory_resource>
#include <optional>
#include <set>
#include <string_view>
#include <utility>
#include <vector>

#include "services/native/operation.h"
#include "services/redis/call.h"

namespace annulus::statemachine::kv::redis {

/// Outputs the event of an entry that a tick removes, if that is wanted.
void output_expired(const KvTable::Owner& owner, EventMask wanted, Bytes stored_key,
                    std::uint32_t key_class);
/// Outputs the wanted events of a hash from which a tick removes fields, or all of them.
void output_expired_fields(const KvTable::Owner& owner, EventMask wanted, Bytes stored_key,
                           std::uint32_t key_class, bool is_removed);
/// Outputs the event of an evicted key in the wanted channels.
void output_evicted(const KvTable::Owner& owner, EventMask wanted, Bytes stored_key,
                    std::uint32_t key_class);
/// Whether holds_expired() is true of one of the command's keys.
bool names_expired_key(Call& call);

class KeyEvents {
 public:
  using KeyName = std::pair<std::uint8_t, std::string_view>;  // with its database

  // Both look at the keys of a command that is about to run.
  KeyEvents(Call& call, EventMask wanted);
  KeyEvents(const native::Context& context, const KvCommand& command);

  /// Without kAsOutputs: removes a key if it has expired, and publishes that.
  void remove_if_expired(const Key& key);
  /// `key` is one that the command's row names.
  void add(EventFlag kind, std::string_view name, const Key& key, EventStyle style);
  /// Adds the events of a native or translated command that has succeeded.
  void add_native(const KvCommand& command);
  void publish_all();

 private:
  struct NamedKey {
    KeyName name;
    std::uint32_t rank = 0;  // for OutputWriter::add()
  };
  struct Event {
    EventFlag kind;
    std::string_view name;
    NamedKey key;
    EventStyle style;
  };
  enum class Presence : std::uint8_t { kAbsent, kExpired, kFieldsExpired, kLive };

  bool writes_to_hub() const { return (wanted_ & kAsOutputs) == 0; }
  void add_untranslated(const KvCommand& command);
  KeyName name_of_key(const Key& key) const;
  void observe(const NamedKey& key);
  Presence presence_of(const KeyName& key) const;
  bool exists(const KeyName& key) const;
  std::optional<std::uint64_t> hash_of_first_key() const;
  void publish(EventFlag kind, std::string_view name, const NamedKey& key);
  void write_to_hub(std::string_view channel, std::string_view payload);

  const KvTable& table_;
  const KvTable::Owner& owner_;
  Call* const call_ = nullptr;  // It is null for a native command.
  const EventMask wanted_;
  /// A command with few keys allocates nothing. The union saves clearing this memory.
  union {
    std::array<std::byte, 1'024> first_memory_;
  };
  std::pmr::monotonic_buffer_resource memory_{&first_memory_, sizeof first_memory_};
  std::pmr::vector<NamedKey> keys_{&memory_};
  std::pmr::set<KeyName> existing_{&memory_};  // as far as subscribers know
  /// They had expired entries before the command.
  std::pmr::map<KeyName, Presence> expired_{&memory_};
  std::optional<std::uint64_t> old_hash_;  // of the entry of a native command's first key
  std::pmr::vector<Event> events_{&memory_};
};

}  // namespace annulus::statemachine::kv::redis
