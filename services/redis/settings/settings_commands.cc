// The commands of settings_protocol.h. The key holds the version as a u64le, and then the text.
#include <algorithm>
#include <array>
#include <string>

#include "services/kv/kv_topics.h"
#include "services/redis/call.h"
#include "services/redis/families.h"
#include "services/redis/settings/settings_protocol.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// A starting proxy also reads the clock of the class of "annulus:ready". With the settings in the
/// same class, it waits for no second one while a replica loads.
std::string find_settings_key() {
  const std::uint32_t key_class = class_of(KvTable::hash_of(as_bytes("annulus:ready")));
  for (std::uint32_t number = 0;; ++number) {
    std::string name = "settings:" + std::to_string(number);
    if (class_of(KvTable::hash_of(StoredKey(kInternalSpace, name).bytes())) == key_class) {
      return name;
    }
  }
}

Key stored_settings() { return {kInternalSpace, settings_key()}; }

void find_settings(Arguments /*arguments*/, std::vector<Key>& keys) {
  keys.push_back(stored_settings());
}

SettingsHead present_head(Keyspace& keys) {
  SettingsHead head{0, keys.rules().level};
  if (keys.type_of(stored_settings()) != KvType::kString) return head;
  const KvValue value = keys.string(stored_settings());
  if (value.size() >= sizeof(head.version)) {
    value.copy(0, std::as_writable_bytes(std::span{&head.version, 1}));
  }
  return head;
}

bool is_known_version(const Call& call, const SettingsHead& head) {
  return call[1] == as_text(object_bytes(head.version));
}

void read_settings(Call& call) {
  const SettingsHead head = present_head(call.keys());
  call.reply().raw(as_text(object_bytes(head)));
  if (head.version == 0 || is_known_version(call, head)) return;
  call.reply().raw(call.keys().copy_of_string(stored_settings()).substr(sizeof(head.version)));
}

void write_settings(Call& call) {
  Keyspace& keys = call.keys();
  SettingsHead head = present_head(keys);
  if (!is_known_version(call, head) || call[2].size() > kSettingsBytesMax) return;
  // With the time in it, a version does not come again after an older state has been restored.
  head.version = std::max(head.version + 1, keys.now());
  keys.set_string(stored_settings(),
                  std::string(as_text(object_bytes(head.version))).append(call[2]));
  if (HintSink* const hints = keys.owner().hints) {
    hints->raise(topic_of(StoredKey(kInternalSpace, settings_key())));
  }
  call.reply().raw(as_text(object_bytes(head)));
}

std::uint32_t settings_growth(Arguments arguments) {
  return entry_weight(kKeyBytesMax,
                      sizeof(u64le) + std::min(arguments[2].size(), kSettingsBytesMax));
}

constexpr std::uint32_t kOfProxies = kInternal | kNotInScripts | kSinceLevel3;

// clang-format off
constexpr auto kSettingsCommands = std::to_array<CommandInfo>({
    {kReadSettingsCommand, 2, kReads | kOfProxies, kNoKeys, read_settings, "0.4.0", "server",
     "Return the settings of the proxies", nullptr, find_settings},
    {kWriteSettingsCommand, 3, kWrites | kOfProxies, kNoKeys, write_settings, "0.4.0", "server",
     "Replace the settings of the proxies", settings_growth, find_settings},
});
// clang-format on

}  // namespace

std::string_view settings_key() {
  static const std::string kName = find_settings_key();
  return kName;
}

std::span<const CommandInfo> settings_commands() { return kSettingsCommands; }

}  // namespace annulus::statemachine::kv::redis
