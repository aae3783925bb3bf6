#include "recovery/transfer/state_server.h"

#include <algorithm>
#include <bit>
#include <cstring>
#include <utility>

#include "consensus/latency.h"

namespace annulus::recovery {
namespace {

using consensus::MessageType;
using consensus::StateManifest;
using consensus::StateOffer;

/// A near reader never has more pulls than this. Further ones of a far reader wait without memory.
constexpr std::ptrdiff_t kReadingsPerReaderMax = 20;
constexpr std::size_t kReadingsMax = 6 * kReadingsPerReaderMax;
constexpr std::ptrdiff_t kBackupsMax = 4;  // at one time
constexpr std::uint32_t kChunksPerTurn = 16;
/// A peer cannot report damage, but it keeps asking for a root then. The only intact copy of the
/// unit may be in this replica's memory.
constexpr std::uint32_t kRereadsBeforeScrub = 4;
/// What was not sent while nothing was asked for may be made up for, up to this.
constexpr Nanos kAllowanceMax = 2 * kMillisecond;

StateManifest manifest_of(StateOffer offer, std::uint64_t lease = 0) {
  return {.lease = lease, .offer = static_cast<std::uint8_t>(offer)};
}

}  // namespace

StateServer::Reader StateServer::reader_of(const consensus::Received& in) {
  const consensus::NodeId node{in.frame.header->sender.get()};
  return {node, node == consensus::kNoNode ? in.frame.header->sender_epoch.get() : 0};
}

bool StateServer::admits(const Reader& reader) const {
  return !is_backup(reader) || leases_.contains(reader) ||
         std::ranges::count_if(leases_, [](const auto& each) { return is_backup(each.first); }) <
             kBackupsMax;
}

/// A peer that asks from instance 0 only wants to know how far the newest root is. A backup that
/// does so has finished.
void StateServer::on_ask(const consensus::Received& in, bool can_cut, Nanos now,
                         consensus::Effects& effects) {
  counters_[SourceCounter::kAsked].add();
  const consensus::Instance from{consensus::message<consensus::StateAsk>(in.frame).from.get() &
                                 ~consensus::StateAsk::kWantsImages};
  const Reader reader = reader_of(in);
  if (is_backup(reader) && raw(from) == 0) {
    leases_.erase(reader);
    return;
  }
  const Store* const store = checkpointer_.active_store();
  const bool has_root = store != nullptr && store->has_root();
  const bool makes_root = can_cut && raw(from) != 0 && (!has_root || store->held() < from);
  if ((!has_root && !makes_root) || !admits(reader)) {
    counters_[SourceCounter::kHadNone].add();
    effects.send_now(in.from, MessageType::kStateManifest, manifest_of(StateOffer::kNone));
    return;
  }
  if (makes_root && checkpointer_.fall_back_to_memory()) forget();
  Lease& lease = leases_[reader];
  lease.used_at = now;
  if (makes_root) {
    checkpointer_.want_root(from);
    return tell_to_wait(in, effects);
  }
  // The peer may still take an earlier offer, so a lease that is in force keeps its root.
  if (lease.id == 0) {
    lease = {(options_.epoch << 16U) + ++leases_given_, store->head().prefix.revision, now};
    counters_[SourceCounter::kCopies].add();
  }
  lease.rereads += std::exchange(lease.has_pulled, false) ? 1 : 0;
  if (lease.rereads >= kRereadsBeforeScrub && can_cut) {
    lease.rereads = 0;
    checkpointer_.scrub(now);
  }
  counters_[SourceCounter::kOffered].add();
  StateManifest manifest = manifest_of(StateOffer::kHere, lease.id);
  const RootHead& root =
      lease.marked_root && lease.marked >= from ? *lease.marked_root : store->head();
  manifest.instance = root.prefix.instance;
  manifest.order_bytes = root.order_bytes;
  manifest.chunk_bytes = options_.chunk_bytes;
  static_assert(sizeof manifest.index == sizeof(Extent));
  std::memcpy(manifest.index.data(), &root.index, sizeof(Extent));
  effects.send_now(in.from, MessageType::kStateManifest, manifest);
}

void StateServer::tell_to_wait(const consensus::Received& ask, consensus::Effects& effects) {
  counters_[SourceCounter::kToldToWait].add();
  effects.send_now(ask.from, MessageType::kStateManifest, manifest_of(StateOffer::kWait));
}

void StateServer::on_pull(const consensus::Received& in, Nanos now, consensus::Effects& effects) {
  const auto& pull = consensus::message<consensus::StatePull>(in.frame);
  const auto lease = leases_.find(reader_of(in));
  if (lease == leases_.end() || lease->second.id != pull.lease) {
    counters_[SourceCounter::kDropUnknownImage].add();
    effects.send_now(in.from, MessageType::kStateManifest,
                     manifest_of(StateOffer::kExpired, pull.lease));
    return;
  }
  lease->second.reading_for += now - std::exchange(lease->second.used_at, now);
  lease->second.has_pulled = true;
  const auto is_same = [&](const Reading& each) {
    return each.to == in.from && each.pull.token == pull.token;
  };
  std::deque<Reading>& waiting = lease->second.waiting;
  if (std::ranges::any_of(readings_, is_same) || std::ranges::any_of(waiting, is_same)) return;
  if (waiting.size() == kFarChunksMax) return counters_[SourceCounter::kDropQueueFull].add();
  waiting.push_back({in.from, pull, is_backup(lease->first) ? &far_pool_ : &pool_});
  begin_readings(lease->second);
}

void StateServer::begin_readings(Lease& lease) {
  while (!lease.waiting.empty() && readings_.size() < kReadingsMax &&
         std::ranges::count(readings_, lease.waiting.front().to, &Reading::to) <
             kReadingsPerReaderMax) {
    Reading& reading = readings_.emplace_back(std::move(lease.waiting.front()));
    lease.waiting.pop_front();
    reading.io = std::make_shared<Io>(reading.pull.offset, reading.pull.bytes);
    checkpointer_.active_store()->disk().start(reading.io);
  }
}

/// A change of the coordinator may get a marker ordered twice.
void StateServer::on_marker(const consensus::ValueId& marker, consensus::Instance instance) {
  const auto found = leases_.find({consensus::kNoNode, marker.epoch});
  if (found == leases_.end()) return;
  Lease& lease = found->second;
  if (lease.id == 0 || marker.sequence <= lease.marker_sequence) return;
  lease.marker_sequence = marker.sequence;
  lease.marked = instance;
  lease.marked_root.reset();
  checkpointer_.want_exact_root(instance);
}

void StateServer::forget() {
  leases_.clear();
  readings_.clear();
}

Nanos StateServer::keep_leases(Nanos now) {
  Store* const store = checkpointer_.active_store();
  if (store == nullptr) return kNever;
  std::optional<std::uint64_t> oldest;
  Nanos expires_at = kNever;
  for (auto each = leases_.begin(); each != leases_.end();) {
    Lease& lease = each->second;
    // If this replica has stood still, so may its peer have.
    if (consensus::stood_still(deadline_, now)) lease.used_at = now;
    const Nanos duration = is_backup(each->first)
                               ? options_.backup_lease
                               : std::min(options_.lease + lease.reading_for, options_.lease_max);
    if (now - lease.used_at >= duration) {
      each = leases_.erase(each);
      continue;
    }
    // A root stays the newest one for more than one turn.
    if (lease.marker_sequence != 0 && store->held() == lease.marked) {
      lease.marked_root = store->head();
    }
    if (lease.id != 0) oldest = std::min(lease.revision, oldest.value_or(lease.revision));
    expires_at = std::min(expires_at, lease.used_at + duration);
    ++each;
  }
  // The store replaces at most twice what is ordered. So this suffices unless more than twice the
  // stored state is ordered during the transfer.
  const Catalog& catalog = store->catalog();
  const std::uint64_t bytes_max =
      4 * (options_.waiting_bytes + catalog.image_bytes + catalog.piece_bytes);
  if (!store->keep_from(oldest, bytes_max) && oldest) end_leases_that_keep_too_much();
  if (leases_.empty() && checkpointer_.is_in_memory()) {
    forget();
    checkpointer_.release_memory();
  }
  return expires_at;
}

/// Backups go first, so that a slow one does not cost a recovering replica its source.
void StateServer::end_leases_that_keep_too_much() {
  const std::size_t backups =
      std::erase_if(leases_, [](const auto& each) { return is_backup(each.first); });
  counters_[SourceCounter::kCopiesGivenUp].add(backups != 0 ? backups : leases_.size());
  if (backups == 0) forget();
}

/// Returns true when all chunks are sent. A chunk without bytes says that the disk has failed.
bool StateServer::send(Reading& reading, consensus::Effects& effects, std::uint32_t& budget) {
  consensus::StatePull& pull = reading.pull;
  if (reading.io->state == Io::State::kPending) return false;
  for (; pull.chunks != 0; pull.chunks = pull.chunks & (pull.chunks - 1), --budget) {
    const auto index = static_cast<std::uint32_t>(std::countr_zero(pull.chunks.get()));
    const std::uint32_t begin = index * options_.chunk_bytes;
    if (begin >= pull.bytes) break;
    const bool is_read = reading.io->state == Io::State::kDone;
    const std::uint32_t bytes = is_read ? std::min(options_.chunk_bytes, pull.bytes - begin) : 0;
    if (budget == 0 || bytes > allowance_ || effects.room() < 2) return false;
    dataplane::Slice chunk = reading.pool->allocate();
    if (!chunk) return false;
    std::memcpy(chunk.mutable_data(), &reading.io->data()[begin], bytes);
    chunk.truncate(bytes);
    allowance_ -= bytes;
    counters_[SourceCounter::kChunksSent].add();
    consensus::Outgoing& out = effects.send_now(reading.to, MessageType::kStateChunk,
                                                consensus::StateChunk{pull.token, index, bytes});
    if (!is_read) break;
    out.payload = std::move(chunk);
  }
  return true;
}

Nanos StateServer::tick(Nanos now, consensus::Effects& effects) {
  const Nanos expires_at = keep_leases(now);
  const auto passed = static_cast<std::uint64_t>(std::min(now - ticked_at_, kAllowanceMax));
  ticked_at_ = now;
  if (readings_.empty()) return deadline_ = expires_at;
  const std::uint64_t most = std::max<std::uint64_t>(
      options_.bytes_per_ms * kAllowanceMax / kMillisecond, options_.chunk_bytes);
  allowance_ = std::min(allowance_ + options_.bytes_per_ms * passed / kMillisecond, most);
  std::uint32_t budget = kChunksPerTurn;
  std::erase_if(readings_, [&](Reading& reading) { return send(reading, effects, budget); });
  for (auto& [reader, lease] : leases_) begin_readings(lease);
  return deadline_ = budget == 0 ? now : now + 20 * kMicrosecond;
}

}  // namespace annulus::recovery
