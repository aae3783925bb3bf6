#include "services/redis/notifications/key_events.h"

#include <string>

#include "services/kv/table/kv_sweep.h"
#include "services/kv/work_meter.h"
#include "services/redis/executor.h"
#include "services/redis/keys/key_transfer.h"
#include "services/redis/pubsub/pubsub_hub.h"
#include "services/redis/routing.h"
#include "statemachine/batch/enforced_settings.h"
#include "statemachine/execution/outputs/output_writer.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// A channel consists of a prefix, the database, this separator and a subject.
constexpr std::string_view kChannelSeparator = "__:";

/// Calls `send(prefix, database, subject, payload)` for each wanted channel of an event.
template <typename Send>
void for_each_channel(EventMask wanted, std::string_view name, const KeyEvents::KeyName& key,
                      const Send& send) {
  const std::string database = std::to_string(key.first);
  if ((wanted & kKeyspaceChannels) != 0) send("__keyspace@", database, key.second, name);
  if ((wanted & kKeyeventChannels) != 0) send("__keyevent@", database, name, key.second);
}

void output_event(const KvTable::Owner& owner, EventMask wanted, std::string_view name,
                  const KeyEvents::KeyName& key, std::uint32_t rank) {
  for_each_channel(
      wanted, name, key,
      [&](std::string_view prefix, std::string_view database, std::string_view subject,
          std::string_view payload) {
        count_work(kDeliveryWork + key.second.size());
        if (owner.outputs == nullptr) return;
        const std::size_t channel_bytes =
            prefix.size() + database.size() + kChannelSeparator.size() + subject.size();
        const HubOutput head{ChannelKind::kChannel, static_cast<std::uint16_t>(channel_bytes),
                             static_cast<std::uint32_t>(payload.size())};
        owner.outputs->add(
            rank, {wire_text(head), prefix, database, kChannelSeparator, subject, payload});
      });
}

/// Returns nothing for a stored key that no Redis client can name.
std::optional<KeyEvents::KeyName> name_of_stored_key(Bytes stored) {
  const std::uint8_t space = space_of(as_text(stored));
  const std::string_view name = name_of(as_text(stored));
  if (space == kInternalSpace || stored_key_bytes(space, name) != stored.size()) return {};
  return KeyEvents::KeyName{space, name};
}

}  // namespace

void output_expired(const KvTable::Owner& owner, EventMask wanted, Bytes stored_key,
                    std::uint32_t key_class) {
  const std::optional<KeyEvents::KeyName> key = name_of_stored_key(stored_key);
  if (key && (wanted & kExpiredEvents) != 0)
    output_event(owner, wanted, "expired", *key, key_class);
}

void output_expired_fields(const KvTable::Owner& owner, EventMask wanted, Bytes stored_key,
                           std::uint32_t key_class, bool is_removed) {
  const std::optional<KeyEvents::KeyName> key = name_of_stored_key(stored_key);
  if (!key) return;
  if ((wanted & kHashEvents) != 0) output_event(owner, wanted, "hexpired", *key, key_class);
  if (is_removed && (wanted & kGenericEvents) != 0) {
    output_event(owner, wanted, "del", *key, key_class);
  }
}

void output_evicted(const KvTable::Owner& owner, EventMask wanted, Bytes stored_key,
                    std::uint32_t key_class) {
  const std::optional<KeyEvents::KeyName> key = name_of_stored_key(stored_key);
  if (key) output_event(owner, wanted, "evicted", *key, key_class);
}

bool names_expired_key(Call& call) {
  const KvTable& table = call.keys().table();
  bool has_one = false;
  for_each_key(call.command(), call.arguments(), [&](const Key& key) {
    const StoredKey stored(space_for(key, call.keys().database()), key.name);
    const std::uint64_t hash = table.place_hash(stored.bytes());
    has_one |= table.directory().state(class_of(hash)).expiring != 0 &&
               holds_expired(table, table.locate(hash), stored.bytes());
  });
  return has_one;
}

KeyEvents::KeyEvents(Call& call, EventMask wanted)
    : table_(call.keys().table()), owner_(call.keys().owner()), call_(&call), wanted_(wanted) {
  for_each_key(call.command(), call.arguments(),
               [this](const Key& key) { observe({name_of_key(key)}); });
  const CommandInfo& command = call.command();
  if (command.execute == nullptr && command.keys.first == 1) old_hash_ = hash_of_first_key();
}

/// Each worker that executes a part of the command sees only its own keys.
KeyEvents::KeyEvents(const native::Context& context, const KvCommand& command)
    : table_(context.table), owner_(context.owner), wanted_(events_of(command)) {
  if (!command.key.empty()) {
    if (const auto name = name_of_stored_key(command.key)) observe({*name});
  }
  if (!keys_.empty()) old_hash_ = hash_of_first_key();
  std::uint32_t rank = 0;
  Bytes key;
  Bytes value;
  for (ItemReader items(command); items.next(key, value); ++rank) {
    if (!context.classes.has(class_of(table_.place_hash(key)))) continue;
    if (const auto name = name_of_stored_key(key)) observe({*name, rank});
  }
}

void KeyEvents::observe(const NamedKey& key) {
  keys_.push_back(key);
  if (exists(key.name)) {
    existing_.insert(key.name);
  } else if (writes_to_hub()) {
    remove_if_expired({key.name.first, key.name.second});
  } else if (const Presence presence = presence_of(key.name); presence != Presence::kAbsent) {
    expired_.emplace(key.name, presence);
  }
}

KeyEvents::Presence KeyEvents::presence_of(const KeyName& key) const {
  const StoredKey stored(key.first, key.second);
  const KvTable::Probe probe = table_.locate(table_.place_hash(stored.bytes()));
  const KvEntry* const entry = table_.find_even_expired(probe, stored.bytes());
  if (entry == nullptr) return Presence::kAbsent;
  if (!table_.clocks().has_expired(*entry, class_of(probe.hash))) return Presence::kLive;
  return entry->ends_with_fields() ? Presence::kFieldsExpired : Presence::kExpired;
}

/// A script pays for the lookups that go through its Keyspace.
bool KeyEvents::exists(const KeyName& key) const {
  if (call_ == nullptr) return presence_of(key) == Presence::kLive;
  return call_->keys().type_of({key.first, key.second}).has_value();
}

std::optional<std::uint64_t> KeyEvents::hash_of_first_key() const {
  const StoredKey stored(keys_[0].name.first, keys_[0].name.second);
  const KvEntry* const entry =
      call_ != nullptr
          ? find_entry(call_->keys(), (*call_)[1])
          : table_.find(table_.locate(table_.place_hash(stored.bytes())), stored.bytes());
  return entry == nullptr ? std::nullopt : std::optional<std::uint64_t>(entry->hash);
}

KeyEvents::KeyName KeyEvents::name_of_key(const Key& key) const {
  return {space_for(key, call_->keys().database()), key.name};
}

void KeyEvents::remove_if_expired(const Key& key) {
  const KeyName name = name_of_key(key);
  if (presence_of(name) != Presence::kExpired) return;
  const StoredKey stored(name.first, name.second);
  Keyspace& keys = call_->keys();
  keys.table().remove(keys.owner(), table_.locate(table_.place_hash(stored.bytes())),
                      stored.bytes());
  publish(kExpiredEvents, "expired", {name});
}

void KeyEvents::add(EventFlag kind, std::string_view name, const Key& key, EventStyle style) {
  events_.push_back({kind, name, {name_of_key(key)}, style});
}

void KeyEvents::add_native(const KvCommand& command) {
  if (keys_.empty()) return;
  const auto add_first = [this](EventFlag kind, std::string_view name) {
    events_.push_back({kind, name, keys_[0], EventStyle::kResult});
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
    case KvOp::kCompareAndRemove:
      // A key that is gone afterwards gets only its "del".
      for (const NamedKey& key : keys_) {
        events_.push_back({kStringEvents, "set", key, EventStyle::kResult});
      }
      return;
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
      // A Redis command that uses one of the other operations as a step names its own events.
      if (call_ == nullptr && owner_.rules.enforces_settings()) add_untranslated(command);
  }
}

/// No Redis command is sent as one of these operations.
void KeyEvents::add_untranslated(const KvCommand& command) {
  const KvOp op = command.op;
  const auto add_event = [this](EventFlag kind, std::string_view name, std::size_t key,
                                EventStyle style) {
    events_.push_back({kind, name, {keys_[key].name}, style});
  };
  if (op == KvOp::kCompareAndSet) add_event(kStringEvents, "set", 0, EventStyle::kResult);
  if (op == KvOp::kAddDecimal) add_event(kStringEvents, "incrbyfloat", 0, EventStyle::kResult);
  if (op == KvOp::kCompareAndExpire) add_event(kGenericEvents, "expire", 0, EventStyle::kResult);
  if (keys_.size() != 2 || keys_[0].name == keys_[1].name) return;
  if (op == KvOp::kCopy) add_event(kGenericEvents, "copy_to", 1, EventStyle::kArrival);
  if (op == KvOp::kMove) {
    add_event(kGenericEvents, "rename_from", 0, EventStyle::kDeparture);
    add_event(kGenericEvents, "rename_to", 1, EventStyle::kArrival);
  }
}

void KeyEvents::publish_all() {
  // An expired entry that the command has left alone gets its event when a tick removes it.
  for (const NamedKey& key : keys_) {
    const auto before = expired_.extract(key.name);
    if (before.empty() || presence_of(key.name) == before.mapped()) continue;
    if (before.mapped() == Presence::kExpired) {
      publish(kExpiredEvents, "expired", key);
    } else {
      publish(kHashEvents, "hexpired", key);
      publish(kGenericEvents, "del", key);
    }
  }
  for (const Event& event : events_) {
    if (event.style != EventStyle::kArrival || !exists(event.key.name)) continue;
    existing_.insert(event.key.name);
    publish(kNewKeyEvents, "new", event.key);
  }
  for (const auto& [kind, name, key, style] : events_) {
    const bool is_there = exists(key.name);
    if (is_there && existing_.insert(key.name).second) publish(kNewKeyEvents, "new", key);
    if (is_there || style == EventStyle::kChange || style == EventStyle::kDeparture) {
      publish(kind, name, key);
    }
    if (!is_there && existing_.erase(key.name) != 0 && style != EventStyle::kDeparture) {
      publish(kGenericEvents, "del", key);
    }
  }
}

void KeyEvents::publish(EventFlag kind, std::string_view name, const NamedKey& key) {
  if ((wanted_ & kind) == 0) return;
  if (!writes_to_hub()) return output_event(owner_, wanted_, name, key.name, key.rank);
  for_each_channel(wanted_, name, key.name,
                   [this](const char* prefix, const std::string& database, std::string_view subject,
                          std::string_view payload) {
                     write_to_hub((prefix + database).append(kChannelSeparator).append(subject),
                                  payload);
                   });
}

void KeyEvents::write_to_hub(std::string_view channel, std::string_view payload) {
  Keyspace& keys = call_->keys();
  const Key hub(kInternalSpace, hub_key(0));
  if (!keys.may_access(hub) || keys.type_of(hub) != KvType::kHash) return;
  const CommandInfo uses_headroom{};
  if (call_->executor().has_room(uses_headroom,
                                 channel.size() + payload.size() + 2 * PubsubHub::kItemOverhead)) {
    PubsubHub(*keys.open(hub, KvType::kHash), keys.now(), keys.rules())
        .publish(ChannelKind::kChannel, channel, payload);
  } else {
    // The write must not fail for the sake of its event. Without their hub the proxies disconnect
    // all subscribers, so none misses the event unawares.
    keys.remove(hub);
  }
  keys.commit();
}

}  // namespace annulus::statemachine::kv::redis
