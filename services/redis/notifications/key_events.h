// Collects the keyspace events of one command, and publishes them when it has ended. They are
// ordinary messages in the pub/sub hub, which is replicated state. So each is delivered once
// however many replicas there are, and is taken back with a script that is ended.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string_view>
#include <utility>
#include <vector>

#include "services/kv/kv_command.h"
#include "services/redis/call.h"

namespace annulus::statemachine::kv::redis {

class KeyEvents {
 public:
  /// Looks at the keys of a command that is about to run, and that may touch any key.
  KeyEvents(Call& call, EventMask wanted);

  /// Removes a key that has expired, and publishes that. It does nothing with any other key.
  void remove_if_expired(const Key& key);
  /// `key` is one that the command's row names.
  void add(EventFlag kind, std::string_view name, const Key& key, EventStyle style);
  /// Adds the events of a translated command that has succeeded.
  void add_native(const KvCommand& command);
  void publish_all();

 private:
  using KeyName = std::pair<std::uint8_t, std::string_view>;  // with its database
  struct Event {
    EventFlag kind;
    std::string_view name;
    KeyName key;
    EventStyle style;
  };

  KeyName name_of_key(const Key& key) const;
  std::optional<std::uint64_t> hash_of_first_key();
  void publish(EventFlag kind, std::string_view name, const KeyName& key);
  void send(std::string_view channel, std::string_view payload);

  Call& call_;
  const EventMask wanted_;
  std::set<KeyName> existing_;             // as far as subscribers know
  std::optional<std::uint64_t> old_hash_;  // of the entry of a translated command's first key
  std::vector<Event> events_;
};

}  // namespace annulus::statemachine::kv::redis
