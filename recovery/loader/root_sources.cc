#include "recovery/loader/root_sources.h"

#include <algorithm>
#include <utility>

#include "recovery/store/state_file.h"
#include "statemachine/storage/engine_state.h"

namespace annulus::recovery {
namespace {

constexpr Nanos kPromiseLasts = 50 * kMillisecond;
constexpr Nanos kAskOtherGroupAfter = 50 * kMillisecond;

}  // namespace

RootSources::RootSources(const consensus::ReplicaRecovery::Setting& setting,
                         const statemachine::UnitTable& units, Store* store,
                         const TransferOptions& options,
                         dataplane::Counters<ReceiverCounter>& counters,
                         std::unique_ptr<RestoredState> restored)
    : partitions_(setting.exchange.partitions()),
      units_(units),
      store_(store),
      peers_(setting, units, options, counters, PeerSet::Group::kOwn),
      restored_(std::move(restored)),
      empty_root_(units.count()) {
  if (restored_ != nullptr) own_ = {&restored_->disk, &restored_->catalog, true, "the backup"};
  if (store != nullptr) {
    own_ = {&store->disk(), &store->catalog(), true, store->disk().disk().name()};
  }
}

Source* RootSources::own() {
  return restored_ != nullptr || (store_ != nullptr && store_->has_root()) ? &own_ : nullptr;
}

std::vector<Source*> RootSources::for_loader() {
  std::vector<Source*> sources;
  for (Source* const local : {&own_, &previous_}) {
    if (local->catalog != nullptr) sources.push_back(local);
  }
  for (std::size_t i = 0; i < peers_.all().size(); ++i) {
    Source& source = peers_.all()[i].source();
    if (peers_.is_peer(i) || source.catalog != nullptr) sources.push_back(&source);
  }
  return sources;
}

std::vector<Source*> RootSources::roots_from(consensus::Instance least) {
  if (previous_.reader == nullptr && store_ != nullptr && store_->has_root() &&
      store_->held() >= least) {
    previous_root_ = read_previous_root(*store_, units_);
    previous_ = {own_.reader, previous_root_ ? &*previous_root_ : nullptr, false, own_.name,
                 own_.damaged};
  }
  std::vector<Source*> roots{&empty_, own(), &previous_};
  for (Peer& peer : peers_.all()) roots.push_back(&peer.source());
  std::erase_if(roots, [least](const Source* each) {
    return each == nullptr || each->catalog == nullptr || each->catalog->through < least;
  });
  std::ranges::stable_sort(roots, {}, [](const Source* each) { return each->catalog->through; });
  return roots;
}

Source* RootSources::peer_root(consensus::Instance least) {
  for (Peer& peer : peers_.all()) {
    if (peer.catalog() != nullptr && peer.catalog()->through >= least) return &peer.source();
  }
  return nullptr;
}

std::size_t RootSources::peers_without_root() {
  std::size_t count = 0;
  for (std::size_t i = 0; i < peers_.all().size(); ++i) {
    if (peers_.is_peer(i) && peers_.all()[i].catalog() == nullptr) ++count;
  }
  return count;
}

bool RootSources::has_silent_peer() { return std::ranges::any_of(peers_.all(), &Peer::is_silent); }

bool RootSources::is_root_promised(Nanos now) {
  return std::ranges::any_of(
      peers_.all(), [now](const Peer& peer) { return now - peer.promised_at() <= kPromiseLasts; });
}

/// A peer may have dropped this replica's partitions since it was asked.
void RootSources::poll(Nanos now) {
  if (restored_ != nullptr) restored_->disk.poll();
  for (Peer& peer : peers_.all()) {
    if (peer.catalog() == nullptr) continue;
    const consensus::PartitionMask held =
        statemachine::EngineState::partitions_in(peer.catalog()->directory);
    const consensus::PartitionMask needed = partitions_.assigned().own;
    if (held != consensus::kAllPartitions &&
        !(intersects(held, needed) && contains(held, needed))) {
      peer.forget(now + kAskOtherGroupAfter);
    }
  }
}

void RootSources::refresh_peers(Nanos now) {
  for (Peer& peer : peers_.all()) {
    if (peer.catalog() != nullptr) peer.forget(now);
  }
}

void RootSources::end_load(Nanos now) {
  peers_.forget(now);
  own_.damaged.clear();
  own_.unusable.clear();
  previous_ = {};
  previous_root_.reset();
  if (std::exchange(restored_, nullptr) != nullptr) own_ = {};
}

}  // namespace annulus::recovery
