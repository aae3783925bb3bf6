#include "proxy/cluster/border_error.h"

#include <vector>

#include "proxy/protocol/commands/reply.h"
#include "services/redis/combinations/named_keys.h"
#include "services/redis/group_border.h"

namespace annulus::proxy {
namespace {

std::vector<statemachine::AtomicCommand> commands_in(std::uint8_t service,
                                                     std::span<const std::byte> body) {
  if (service != statemachine::kSystemService) return {{service, body}};
  std::vector<statemachine::AtomicCommand> parts(
      reinterpret_cast<const statemachine::AtomicHead*>(body.data())->count);
  std::uint32_t count = 0;
  if (!statemachine::parse_atomic(body, parts, count)) parts.clear();
  return parts;
}

/// Returns "A and B" for the first two keys for whose reads `place_of` differs, or nothing.
template <typename PlaceOf>
std::string name_separated_keys(std::span<const statemachine::AtomicCommand> commands,
                                const PlaceOf& place_of) {
  namespace kv = statemachine::kv;
  std::vector<std::string> names;
  std::uint32_t first_place = 0;
  std::vector<std::byte> body;
  const auto visit = [&](std::uint8_t space, std::string_view name) {
    if (names.size() == 2 || kv::stored_key_bytes(space, name) > kv::kKeyBytesMax) return;
    const kv::StoredKey key(space, name);
    const kv::KvRequest read{.op = kv::KvOp::kRead, .key = key.bytes()};
    body.resize(kv::body_bytes(read));
    kv::encode(read, body);
    const std::uint32_t place = place_of(body);
    if (!names.empty() && place == first_place) return;
    first_place = place;
    const std::string database = space == 0 ? "" : " of database " + std::to_string(space);
    names.push_back(space == kv::kInternalSpace ? "the pub/sub channels"
                                                : kv::redis::describe_key(name) + database);
  };
  for (const auto& command : commands) kv::for_each_named_key(command.body, visit);
  return names.size() == 2 ? names[0] + " and " + names[1] : "";
}

}  // namespace

std::string border_error(const statemachine::Client& client, std::uint8_t store,
                         std::uint8_t service, std::span<const std::byte> body) {
  // Client libraries look for the words of Redis.
  const std::string error(kCrossSlot.substr(0, kCrossSlot.find(':') + 2));
  std::vector<statemachine::AtomicCommand> commands = commands_in(service, body);
  std::erase_if(commands, [store](const auto& each) { return each.service != store; });
  const std::string keys =
      name_separated_keys(commands, [&](const auto& read) { return client.place_of(store, read); });
  const bool has_partitions = client.map() != nullptr && !client.map()->layout().has_slices();
  if (!keys.empty()) {
    return error + keys + " are in different groups; give the keys the same {tag}" +
           (has_partitions ? "" : ", or keep them together with `annulus cluster tags add`");
  }
  if (service != statemachine::kSystemService) return std::string(kCrossSlot);
  return error + "the transaction must stay in one group, but has a command without keys that " +
         "needs another; send that command outside the transaction";
}

}  // namespace annulus::proxy
