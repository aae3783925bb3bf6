// The command that removes expired keys at feature level 3 while their events are on. A tick cannot
// publish at that level.
#include <array>
#include <string>

#include "services/redis/executor.h"
#include "services/redis/families.h"
#include "services/redis/notifications/key_events.h"
#include "services/replayed/kv_expiry.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// Other commands wait meanwhile, and each key may cost the walk over a whole segment.
constexpr std::size_t kExpiredPerCommand = 128;

void expire_keys(Call& call) {
  if (call.events() == nullptr || call.executor().has_outputs())
    return call.error("ERR the command needs keyspace events");
  Keyspace& keys = call.keys();
  const auto first = static_cast<std::uint32_t>(call.random(kKeyClasses));
  std::size_t left = kExpiredPerCommand;
  for (std::uint32_t i = 0; i < kKeyClasses && left > 0; ++i) {
    const std::uint32_t key_class = (first + i) % kKeyClasses;
    if (!keys.classes().test(key_class)) continue;
    for (const std::string& stored : find_expired(keys.table(), key_class, left)) {
      call.events()->remove_if_expired({space_of(stored), name_of(stored)});
      --left;
    }
  }
  call.reply().integer(left == 0 ? 1 : 0);
}

// clang-format off
constexpr auto kNotificationCommands = std::to_array<CommandInfo>({
    {kExpireKeysCommand, 1, kWrites | kAnyKey | kInternal | kNotInScripts | kSinceLevel3, kNoKeys,
     expire_keys, "0.4.0", "server", "Remove expired keys, and publish their events"},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> notification_commands() { return kNotificationCommands; }

}  // namespace annulus::statemachine::kv::redis
