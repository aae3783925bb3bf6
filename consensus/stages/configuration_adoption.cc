#include "consensus/stages/configuration_adoption.h"

#include <algorithm>
#include <utility>

namespace annulus::consensus {

ConfigurationAdoption::ConfigurationAdoption(const Peers& peers, const AddressBook& addresses)
    : peers_(peers), addresses_(addresses) {
  board_.publish(peers_.configuration);
}

// --- Learning of a configuration

void ConfigurationAdoption::on_join(const Received& in) {
  const auto& join = message<Join>(in.frame);
  const auto epoch = std::max<std::uint32_t>(join.config_epoch, peers_.configuration.epoch);
  addresses_.on_join(join.incarnation, in.from, epoch);
}

/// A voting acceptor stays in its configuration until it knows what was decided before the next.
/// Otherwise all might have left for one in which none may vote, while the only acceptor that knew
/// the decisions is gone.
void ConfigurationAdoption::on_news(const Received& in, Nanos now) {
  const Configuration heard = addresses_.apply(decode(in.frame.message, peers_.configuration));
  if (heard.epoch <= peers_.configuration.epoch || !peers_.admission.check_level(heard)) return;
  Acceptor& acceptor = peers_.acceptor;
  const bool votes = peers_.seat.is_member() && acceptor.storage().settled() &&
                     !peers_.admission.history().copy_check().waits();
  if (!votes || acceptor.window().chosen_below() >= heard.from) return adopt(heard, now);
  // This may replace news of a later epoch, whose members may all be gone.
  newer_ = heard;
  acceptor.repair().set_newer(&*newer_);
}

void ConfigurationAdoption::adopt_chosen(Nanos now) {
  const InstanceWindow& window = peers_.acceptor.window();
  if (newer_ && window.chosen_below() >= newer_->from) adopt(*newer_, now);
  const Slice* bytes = window.chosen_configuration();
  if (bytes == nullptr) return;
  CHECK(valid_configuration(bytes->bytes()));
  adopt(addresses_.apply(decode(bytes->bytes(), peers_.configuration)), now);
}

bool ConfigurationAdoption::admits_vote(const Received& in, Nanos now) {
  const AcceptorStorage& storage = peers_.acceptor.storage();
  const bool is_trimmed = in.type == MessageType::kTrimmed;
  if (in.frame.header->config_epoch > peers_.configuration.epoch) {
    adopt_chosen(now);
    if (is_trimmed && may_skip_trimmed(in, now)) return true;
    if (!peers_.seat.is_member()) return false;  // It has just learned of its removal.
  } else if (is_trimmed && !storage.settled()) {
    return true;  // It is still fetching the instances of earlier configurations.
  }
  if (!shares_epoch(in, peers_.configuration)) {
    peers_.counters[NodeCounter::kDropOtherEpoch].add();
    return false;
  }
  if (storage.may_take_part() || is_trimmed) return true;
  peers_.counters[NodeCounter::kDropUnsettled].add();
  return false;
}

/// Whether to skip instances that were trimmed under a configuration that this node has only heard
/// of. It never skips an unknown change of members, because it would go on as if there were none.
bool ConfigurationAdoption::may_skip_trimmed(const Received& in, Nanos now) {
  if (!newer_ || in.frame.header->config_epoch != newer_->epoch) return false;
  const Instance below{message<Trimmed>(in.frame).trimmed_below.get()};
  if (below < newer_->from && newer_->epoch == peers_.configuration.epoch + 1) return true;
  adopt(*newer_, now);
  return false;
}

// --- Making it durable

/// The configuration must be on disk before the node acts under it. Otherwise the node could
/// restart under an earlier one, whose majorities no longer count.
void ConfigurationAdoption::adopt(const Configuration& next, Nanos now) {
  if (next.epoch <= (adopting_ ? *adopting_ : peers_.configuration).epoch) return;
  if (!peers_.admission.check_level(next)) return;
  if (peers_.log == nullptr) return switch_to(next, now);
  adopting_ = next;
  is_logged_ = false;
  peers_.acceptor.storage().mark(next.from);
  on_durable(now);
}

/// The accepts before the configuration must be durable first, because others will ask for them.
void ConfigurationAdoption::on_durable(Nanos now) {
  if (!adopting_) return;
  CHECK(adopting_->epoch > peers_.configuration.epoch);
  AcceptorStorage& storage = peers_.acceptor.storage();
  if (is_logged_) {
    if (storage.promise_durable()) switch_to(*std::exchange(adopting_, std::nullopt), now);
    return;
  }
  if (!storage.marked_durable()) return;
  Slice bytes = peers_.pool.allocate();
  if (!bytes) return;
  encode(*adopting_, bytes);
  peers_.outbox.drain(now);
  storage.keep_configuration(bytes, peers_.outbox.effects());
  is_logged_ = true;
}

// --- Acting under it

void ConfigurationAdoption::switch_to(const Configuration& next, Nanos now) {
  CHECK(next.epoch > peers_.configuration.epoch);
  peers_.outbox.drain(now);  // Pending frames go to the old members, and carry the old epoch.
  const Configuration before = std::exchange(peers_.configuration, next);
  peers_.admission.note_founding();
  if (newer_ && newer_->epoch <= peers_.configuration.epoch) {
    peers_.acceptor.repair().set_newer(nullptr);
    newer_.reset();
  }
  peers_.counters[NodeCounter::kConfigurations].add();
  board_.publish(peers_.configuration);
  // An index may have a new replica now. Those that are muted say so again in their next reports.
  for (std::uint32_t i = 0; i < kLearnersMax; ++i) peers_.port.set_learner_muted(i, false);
  if (peers_.seat.is_member()) return continue_membership(before, now);
  if (peers_.seat.standing() == Standing::kJoining) begin_membership(now);
}

void ConfigurationAdoption::begin_membership(Nanos now) {
  if (!peers_.seat.take_if_admitted(now)) return;
  const Configuration& members = peers_.configuration;
  const std::uint32_t self = peers_.seat.self();
  if (peers_.log != nullptr && members.base > kFirstInstance) peers_.log->skip(members.base);
  peers_.acceptor.begin(now);
  peers_.acceptor.on_configuration(members, self, now);
  peers_.coordinator.on_configuration(members, self, now, peers_.outbox.effects());
  peers_.leadership.on_configuration(self);
  peers_.joins.forget_lost();
}

void ConfigurationAdoption::continue_membership(const Configuration& before, Nanos now) {
  const Configuration& members = peers_.configuration;
  Effects& effects = peers_.outbox.effects();
  peers_.joins.forget_lost();  // A majority has decided, so it has not lost its votes.
  // A node that came has what it asked for, and one that left has to ask again.
  peers_.joins.forget_candidates(before);
  peers_.joins.forget_candidates(members);
  peers_.seat.on_configuration();
  if (peers_.coordinator.term().active()) {
    for (const Member& each : before.acceptors) {
      ConfigurationNews::tell(each.endpoint, members, effects);
    }
    // A new member may have an old one's address, and then hears it twice.
    for (const Member& each : members.acceptors) {
      if (each.incarnation != 0) ConfigurationNews::tell(each.endpoint, members, effects);
    }
    peers_.outbox.send_unindexed(now);
  }
  const std::uint32_t self = peers_.seat.self();
  if (peers_.seat.is_member()) {
    peers_.acceptor.on_configuration(before, self, now);
    peers_.leadership.on_configuration(self);
  }
  peers_.coordinator.on_configuration(before, self, now, effects);
  peers_.outbox.drain(now);
}

}  // namespace annulus::consensus
