#include "services/redis/notifications/key_events.h"

#include <string>

#include "services/redis/executor.h"
#include "services/redis/keys/key_transfer.h"
#include "services/redis/pubsub/pubsub_hub.h"
#include "services/redis/routing.h"

namespace annulus::statemachine::kv::redis {

KeyEvents::KeyEvents(Call& call, EventMask wanted) : call_(call), wanted_(wanted) {
  Keyspace& keys = call.keys();
  for_each_key(call.command(), call.arguments(), [&](const Key& key) {
    if (!keys.type_of(key)) return remove_if_expired(key);
    existing_.insert(name_of_key(key));
  });
  const CommandInfo& command = call.command();
  if (command.execute == nullptr && command.keys.first == 1) old_hash_ = hash_of_first_key();
}

std::optional<std::uint64_t> KeyEvents::hash_of_first_key() {
  const KvEntry* const entry = find_entry(call_.keys(), call_[1]);
  return entry == nullptr ? std::nullopt : std::optional<std::uint64_t>(entry->hash);
}

KeyEvents::KeyName KeyEvents::name_of_key(const Key& key) const {
  return {space_for(key, call_.keys().database()), key.name};
}

void KeyEvents::remove_if_expired(const Key& key) {
  const KeyName name = name_of_key(key);
  const StoredKey stored(name.first, name.second);
  const KvTable& table = call_.keys().table();
  const KvTable::Probe probe = table.locate(table.place_hash(stored.bytes()));
  const KvEntry* const entry = table.find_even_expired(probe, stored.bytes());
  if (entry == nullptr || !table.clocks().has_expired(*entry, class_of(probe.hash))) return;
  call_.keys().table().remove(call_.keys().owner(), probe, stored.bytes());
  publish(kExpiredEvents, "expired", name);
}

void KeyEvents::add(EventFlag kind, std::string_view name, const Key& key, EventStyle style) {
  events_.push_back({kind, name, name_of_key(key), style});
}

void KeyEvents::add_native(const KvCommand& command) {
  const auto add_first = [this](EventFlag kind, std::string_view name) {
    add(kind, name, call_[1], EventStyle::kResult);
  };
  switch (command.op) {
    case KvOp::kPut:
    case KvOp::kPutTimed:
      add_first(kStringEvents, "set");
      if (command.op == KvOp::kPut || (command.flags & kKeepExpiry) != 0) return;
      return add_first(kGenericEvents, "expire");
    case KvOp::kPutMany:
    case KvOp::kRemove:
    case KvOp::kRemoveMany:
    case KvOp::kReadAndRemove:
      // A key that is gone afterwards gets only its "del".
      return for_each_key(call_.command(), call_.arguments(), [this](const Key& key) {
        add(kStringEvents, "set", key, EventStyle::kResult);
      });
    case KvOp::kExpire:
    case KvOp::kReadAndExpire:
      if ((command.flags & kAbsolute) == 0 || command.last != 0) {
        return add_first(kGenericEvents, "expire");
      }
      return old_hash_ != hash_of_first_key() ? add_first(kGenericEvents, "persist") : void();
    case KvOp::kIncrement:
      return add_first(kStringEvents, "incrby");
    case KvOp::kAppend:
      return add_first(kStringEvents, "append");
    case KvOp::kWriteRange:
      return command.value.empty() ? void() : add_first(kStringEvents, "setrange");
    case KvOp::kWriteBit:
      return old_hash_ != hash_of_first_key() ? add_first(kStringEvents, "setbit") : void();
    default:
      return;
  }
}

void KeyEvents::publish_all() {
  const auto is_there = [this](const KeyName& key) {
    return call_.keys().type_of({key.first, key.second}).has_value();
  };
  for (const Event& event : events_) {
    if (event.style != EventStyle::kArrival || !is_there(event.key)) continue;
    existing_.insert(event.key);
    publish(kNewKeyEvents, "new", event.key);
  }
  for (const Event& event : events_) {
    const bool exists = is_there(event.key);
    if (exists && existing_.insert(event.key).second) publish(kNewKeyEvents, "new", event.key);
    if (exists || event.style == EventStyle::kChange || event.style == EventStyle::kDeparture) {
      publish(event.kind, event.name, event.key);
    }
    if (!exists && existing_.erase(event.key) != 0 && event.style != EventStyle::kDeparture) {
      publish(kGenericEvents, "del", event.key);
    }
  }
}

void KeyEvents::publish(EventFlag kind, std::string_view name, const KeyName& key) {
  if ((wanted_ & kind) == 0) return;
  const std::string database = std::to_string(key.first) + "__:";
  if ((wanted_ & kKeyspaceChannels) != 0) {
    send(("__keyspace@" + database).append(key.second), name);
  }
  if ((wanted_ & kKeyeventChannels) != 0) {
    send(("__keyevent@" + database).append(name), key.second);
  }
}

void KeyEvents::send(std::string_view channel, std::string_view payload) {
  Keyspace& keys = call_.keys();
  const Key hub(kInternalSpace, hub_key(0));
  if (!keys.may_access(hub) || keys.type_of(hub) != KvType::kHash) return;
  const CommandInfo uses_headroom{};
  if (call_.executor().has_room(uses_headroom,
                                channel.size() + payload.size() + 2 * PubsubHub::kItemOverhead)) {
    PubsubHub(*keys.open(hub, KvType::kHash), keys.now(), keys.feature_level())
        .publish(ChannelKind::kChannel, channel, payload);
  } else {
    // The write must not fail for the sake of its event. Without their hub the proxies disconnect
    // all subscribers, so none misses the event unawares.
    keys.remove(hub);
  }
  keys.commit();
}

}  // namespace annulus::statemachine::kv::redis
