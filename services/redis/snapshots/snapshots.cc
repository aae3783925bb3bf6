#include "services/redis/snapshots/snapshots.h"

#include <algorithm>
#include <utility>

#include "dataplane/random_epoch.h"
#include "services/redis/snapshots/snapshot.h"
#include "services/redis/snapshots/snapshot_protocol.h"

namespace annulus::statemachine::kv::redis {

Snapshots::Snapshots(SegmentStore& segments) : frozen_(segments) {}
Snapshots::~Snapshots() = default;

Result<std::string> Snapshots::begin(Keyspace& keys, std::chrono::milliseconds lease) {
  const std::scoped_lock lock(mutex_);
  if (!make_room()) return Error{std::string(kTooManySnapshotsError)};
  std::string token;
  while (token.empty() || !keys.may_access({kInternalSpace, token})) {
    token = "snapshot:" + std::to_string(dataplane::random_epoch());
  }
  auto snapshot = std::make_unique<Snapshot>(frozen_, keys, lease);
  if (const Status started = snapshot->start(); !started) {
    return Error{"ERR " + started.error().message};
  }
  entries_.push_back({token, std::move(snapshot)});
  return token;
}

/// A request that was sent twice leaves a snapshot that nobody reads, so such a one gives way.
bool Snapshots::make_room() {
  entries_.remove_if([](const Entry& each) { return each.snapshot->has_ended(); });
  std::size_t open = 0;
  ChunkQueue* unread = nullptr;
  for (const Entry& each : entries_) {
    ChunkQueue& chunks = each.snapshot->chunks();
    if (!chunks.is_open()) continue;
    ++open;
    if (unread == nullptr && !chunks.was_read()) unread = &chunks;
  }
  if (open < kOpenMax) return true;
  if (unread != nullptr) unread->close();
  return unread != nullptr;
}

void Snapshots::read(std::string_view token, std::optional<std::uint64_t> chunk, Output& reply) {
  const std::scoped_lock lock(mutex_);
  const auto found = std::ranges::find(entries_, token, &Entry::token);
  if (found == entries_.end()) return reply.error(kNoSnapshotError);
  found->snapshot->chunks().read(chunk, reply);
}

void Snapshots::end(std::string_view token, Output& reply) {
  const std::scoped_lock lock(mutex_);
  const auto found = std::ranges::find(entries_, token, &Entry::token);
  if (found == entries_.end()) return reply.error(kNoSnapshotError);
  found->snapshot->chunks().close();
  reply.ok();
}

}  // namespace annulus::statemachine::kv::redis
