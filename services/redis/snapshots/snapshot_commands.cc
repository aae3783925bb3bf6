// DUMP.BEGIN, DUMP.NEXT and DUMP.END, which snapshot_protocol.h describes.
#include <algorithm>
#include <array>

#include "services/redis/executor.h"
#include "services/redis/families.h"
#include "services/redis/snapshots/snapshot_protocol.h"
#include "services/redis/snapshots/snapshots.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// Replicas give different replies, and the reply to a write would become replicated state.
bool accepts_as_lone_read(Call& call) {
  const KvTable::Owner& owner = call.keys().owner();
  if (owner.group == nullptr && owner.command != nullptr &&
      (owner.command->flags & kReadOnly) != 0) {
    return true;
  }
  call.error("ERR this command must be sent by itself, and as a read");
  return false;
}

void begin_snapshot(Call& call) {
  if (!accepts_as_lone_read(call)) return;
  const Result<std::string> token = call.executor().snapshots().begin(call.keys(), kSnapshotLease);
  if (!token) return call.error(token.error().message);
  const KeyClasses& held = call.executor().held();
  call.reply().array(kValuesPerSnapshot);
  call.reply().count(call.keys().owner().instance);
  call.reply().count(held.first);
  call.reply().count(std::min(held.last, kKeyClasses - 1));
  call.reply().bulk(*token);
}

void read_snapshot(Call& call) {
  if (!accepts_as_lone_read(call)) return;
  if (call.size() > 3) return call.arity_error();
  std::optional<std::uint64_t> chunk;
  if (std::int64_t number = 0; call.size() == 3) {
    if (!call.integer(2, number)) return;
    chunk = static_cast<std::uint64_t>(number);
  }
  call.executor().snapshots().read(call[1], chunk, call.reply());
}

void end_snapshot(Call& call) {
  if (accepts_as_lone_read(call)) call.executor().snapshots().end(call[1], call.reply());
}

void key_of_snapshot(Arguments arguments, std::vector<Key>& keys) {
  keys.emplace_back(kInternalSpace, arguments[1]);
}

constexpr std::uint32_t kSnapshotTraits = kReads | kNotInScripts | kNotInMulti;

// clang-format off
constexpr auto kSnapshotCommands = std::to_array<CommandInfo>({
    {kBeginSnapshotCommand, 1, kSnapshotTraits | kAnyKey | kAllPartitions, kNoKeys, begin_snapshot,
     "7.0.0", "generic", "Take a snapshot of all keys and function libraries, for an export"},
    {kReadSnapshotCommand, -2, kSnapshotTraits, kNoKeys, read_snapshot, "7.0.0", "generic",
     "Return a chunk of a snapshot", nullptr, key_of_snapshot},
    {kEndSnapshotCommand, 2, kSnapshotTraits, kNoKeys, end_snapshot, "7.0.0", "generic",
     "Release a snapshot", nullptr, key_of_snapshot},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> snapshot_commands() { return kSnapshotCommands; }

}  // namespace annulus::statemachine::kv::redis
