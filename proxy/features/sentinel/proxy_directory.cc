#include "proxy/features/sentinel/proxy_directory.h"

#include <algorithm>

namespace annulus::proxy {
namespace {

consensus::NodeId id_of_entry(const ProxyDirectory::Entry& entry) { return entry.proxy.member.id; }

}  // namespace

ProxyDirectory::ProxyDirectory(const SentinelOptions& options, PeerBeacons& beacons)
    : beacons_(beacons),
      spreads_clients_(options.spreads_clients),
      known_{{options.self}},
      self_(&known_.front()) {
  entries_.emplace_back(*self_);
  for (const AnnouncedProxy& other : options.others) learn(other);
  chosen_ = &entries_.front().get();
  list_entries();
  const AnnouncedProxy& own = options.self;
  Introduction introduction{
      own.redis_port, own.sentinel_port, own.probe_address, own.member_port, {}};
  own.host.copy(introduction.host.data(), introduction.host.size());
  beacons.set_introduction(introduction);
}

ProxyDirectory::Entry* ProxyDirectory::find(consensus::NodeId id) const {
  const auto found = std::ranges::find(entries_, id, id_of_entry);
  return found == entries_.end() ? nullptr : &found->get();
}

/// The proxy takes the place of an earlier one with its id.
void ProxyDirectory::learn(const AnnouncedProxy& proxy) {
  const Entry* const earlier = find(proxy.member.id);
  if (earlier == self_) return;
  const auto known = std::ranges::find(known_, proxy, &Entry::proxy);
  Entry& entry = known != known_.end() ? *known : known_.emplace_back(Entry{proxy});
  const auto place = std::ranges::lower_bound(entries_, proxy.member.id, {}, id_of_entry);
  if (earlier == nullptr) {
    entries_.emplace(place, entry);
  } else {
    *place = std::ref(entry);
    if (chosen_ == earlier) chosen_ = &entry;
  }
  beacons_.add_peer(proxy.member);
}

/// It runs before read_beacons(), so a proxy is announced as down before it leaves the list.
void ProxyDirectory::list_entries() {
  listed_.clear();
  for (const Entry& entry : entries_) {
    const consensus::Endpoint member{entry.proxy.member.endpoint.address, entry.proxy.member_port};
    const bool is_silent = !entry.is_up && beacons_.state_of(id_of_entry(entry)) == nullptr;
    const auto has_its_address = [&](const Entry& other) {
      return other.is_up && other.proxy.member.endpoint == entry.proxy.member.endpoint;
    };
    const bool is_removed = member.port != 0 && beacons_.lacks_member(member);
    const bool has_left =
        is_silent && (is_removed || std::ranges::any_of(entries_, has_its_address));
    const auto names_it = [&](const Entry& other) {
      const PeerState* const state = beacons_.state_of(id_of_entry(other));
      return state != nullptr && state->master == id_of_entry(entry);
    };
    if (!has_left || &entry == self_ || &entry == chosen_ ||
        std::ranges::any_of(entries_, names_it)) {
      listed_.emplace_back(entry);
    }
  }
}

bool ProxyDirectory::update(const OwnState& own) {
  if (own == own_ && beacons_.version() == beacons_version_ && self_->state.epoch == epoch_) {
    return false;
  }
  own_ = own;
  beacons_version_ = beacons_.version();
  const std::uint64_t round = beacons_.round();
  const bool serves = own.health == Health::kReady || own.health == Health::kStopping;
  if (!serves) unready_round_last_ = round;
  if (!own.is_connected) disconnected_round_last_ = round;
  self_->state.is_ready = own.health == Health::kReady;
  // The loss may be only a firewall between the servers, so the proxy does not count as down. Like
  // a full one, it is named if there is no better one.
  self_->state.is_full = own.is_full || own.has_lost_client_network;
  while (const auto peer = beacons_.take_introduced()) {
    if (known_.size() >= kKnownMax) continue;
    const Introduction& told = peer->introduction;
    learn({peer->member, std::string(told.host_text()), told.redis_port, told.sentinel_port,
           told.probe_address, told.acceptor_port});
  }
  list_entries();
  read_beacons();
  trusts_choice_ = is_informed() || (trusts_choice_ && serves);

  // A proxy that does not hear the acceptors may itself be the one that is cut off.
  const bool may_choose =
      own.is_connected && round >= unready_round_last_ + kGraceRounds && is_informed();
  if (may_choose && !chosen_->takes_clients()) {
    const Entry* const next = successor_of(*chosen_);
    // A full master steps down by itself. If others replaced it by a proxy that it does not hear,
    // it might take over again.
    if (next != nullptr && (!chosen_->is_up || chosen_ == self_)) choose(*next);
  }
  self_->state.epoch = epoch_;
  self_->state.master = chosen_->proxy.member.id;
  self_->state.hears_master = chosen_->state.is_ready;
  beacons_.set_own_state(self_->state);
  return true;
}

void ProxyDirectory::read_beacons() {
  for (Entry& entry : entries_) {
    if (&entry != self_) {
      const PeerState* const heard = beacons_.state_of(entry.proxy.member.id);
      entry.state = heard != nullptr ? *heard : PeerState{};
    }
    entry.is_up = entry.state.is_ready;
    // Of two choices with the same epoch, the lower id wins.
    const Entry* const named = find(entry.state.master);
    const std::uint64_t epoch = entry.state.epoch;
    if (named != nullptr &&
        (epoch > epoch_ || (epoch == epoch_ && id_of_entry(*named) < id_of_entry(*chosen_)))) {
      epoch_ = epoch;
      chosen_ = named;
    }
  }
  const consensus::NodeId id = chosen_->proxy.member.id;
  if (chosen_ == self_ || beacons_.state_of(id) != nullptr) return;
  // Otherwise two proxies that cannot hear each other would keep replacing each other.
  find(id)->is_up = std::ranges::any_of(entries_, [&](const Entry& entry) {
    const PeerState& state = entry.state;
    return &entry != self_ && state.master == id && state.hears_master;
  });
}

/// After a start or a partition, this proxy's choice may be outdated. It is trusted once another
/// proxy is heard, or once the network has worked for so long that the others must be down.
bool ProxyDirectory::is_informed() const {
  const auto tells_choice = [this](const Entry& entry) {
    return &entry != self_ && entry.state.master != consensus::kNoNode &&
           find(entry.state.master) != nullptr;
  };
  return entries_.size() == 1 || std::ranges::any_of(entries_, tells_choice) ||
         beacons_.round() > disconnected_round_last_ + PeerBeacons::kSilentRoundsMax;
}

/// Returns the next proxy that takes clients, or null. A full one only replaces one that is down.
/// All Sentinels search in the same order, so those that choose at the same time choose alike.
const ProxyDirectory::Entry* ProxyDirectory::successor_of(const Entry& entry) const {
  const auto index = static_cast<std::size_t>(
      std::ranges::find(entries_, id_of_entry(entry), id_of_entry) - entries_.begin());
  const Entry* full = nullptr;
  for (std::size_t step = 1; step < entries_.size(); ++step) {
    const Entry& next = entries_[(index + step) % entries_.size()];
    if (next.takes_clients()) return &next;
    if (next.is_up && full == nullptr) full = &next;
  }
  return entry.is_up ? nullptr : full;
}

void ProxyDirectory::choose(const Entry& master) {
  CHECK(master.is_up && &master != chosen_);
  chosen_ = &master;
  ++epoch_;
}

bool ProxyDirectory::fail_over() {
  const Entry* const next = is_informed() ? successor_of(*chosen_) : nullptr;
  if (next != nullptr) choose(*next);
  return next != nullptr;
}

const ProxyDirectory::Entry* ProxyDirectory::master() const {
  if (!spreads_clients_) return chosen_->is_up && trusts_choice_ ? chosen_ : nullptr;
  const Entry* const other = self_->takes_clients() ? nullptr : successor_of(*self_);
  return other == nullptr && self_->is_up ? self_ : other;
}

const ProxyDirectory::Entry& ProxyDirectory::shown_master() const {
  if (!spreads_clients_) return *chosen_;
  const Entry* const named = master();
  return named != nullptr ? *named : *self_;
}

bool ProxyDirectory::may_peer_be_ready() const {
  return std::ranges::any_of(listed_, [this](const Entry& entry) {
    return &entry != self_ &&
           (entry.state.is_ready || beacons_.state_of(id_of_entry(entry)) == nullptr);
  });
}

bool ProxyDirectory::is_named_by_peer() const {
  return std::ranges::any_of(entries_, [this](const Entry& entry) {
    return &entry != self_ && entry.state.is_ready && entry.state.master == self_->proxy.member.id;
  });
}

}  // namespace annulus::proxy
