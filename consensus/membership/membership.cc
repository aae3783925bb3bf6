#include "consensus/membership/membership.h"

#include <algorithm>
#include <cstring>

#include "consensus/membership/partitions.h"
#include "dataplane/hash.h"

namespace annulus::consensus {
namespace {

constexpr Nanos kNewsInterval = 200 * kMicrosecond;

const WireMember* members(std::span<const std::byte> bytes) {
  return reinterpret_cast<const WireMember*>(bytes.data() + sizeof(WireConfiguration));
}

/// Whether a member has the newcomer's address. The one that it replaces may have it.
template <typename Members>
bool is_taken(const Members& members, const Change& change) {
  const auto is_there = [&](const auto& each) {
    return each.id != kNoNode && each.endpoint == change.comes.endpoint;
  };
  const auto leaves = [&](const auto& each) { return each.id == change.member && is_there(each); };
  if (change.verb == ChangeVerb::kReplace && std::ranges::any_of(members, leaves)) return false;
  return std::ranges::any_of(members, is_there);
}

ChangeVerdict judge_coming(const Configuration& current, const Change& change) {
  const bool acceptor = change.kind == JoinKind::kAcceptor;
  const bool taken =
      acceptor ? is_taken(current.acceptors, change) : is_taken(current.learners, change);
  if (taken) return ChangeVerdict::kAlreadyMember;
  if (change.verb == ChangeVerb::kReplace) return ChangeVerdict::kAllowed;
  if (acceptor && current.acceptors.size() == kAcceptorsMax) return ChangeVerdict::kTooMany;
  const bool place = std::ranges::count(current.learners, kNoNode, &LearnerMember::id) != 0;
  const bool full = !place && current.learners.size() == kLearnersMax;
  return !acceptor && full ? ChangeVerdict::kTooMany : ChangeVerdict::kAllowed;
}

void add_learner(Configuration& next, const LearnerMember& comes) {
  const auto place = std::ranges::find(next.learners, kNoNode, &LearnerMember::id);
  if (place == next.learners.end()) {
    next.learners.push_back(comes);
  } else {
    *place = comes;
  }
}

PartitionMask group_of_takers(const Configuration& current, const Change& change) {
  return current.learners[std::countr_zero(change.takers)].partitions;
}

std::ptrdiff_t replicas_of(const Configuration& current, PartitionMask group) {
  return std::ranges::count(current.learners, group, &LearnerMember::partitions);
}

/// All partitions of one group go to all replicas of a neighbouring one.
ChangeVerdict judge_merge(const Configuration& current, const Change& change) {
  const PartitionMask takers = group_of_takers(current, change);
  const bool are_neighbours = is_run(takers) && is_run(change.partitions) &&
                              !intersects(takers, change.partitions) &&
                              is_run(PartitionMask{raw(takers) | raw(change.partitions)});
  if (!are_neighbours || replicas_of(current, change.partitions) == 0) {
    return ChangeVerdict::kNotHeld;
  }
  for (std::uint32_t i = 0; i < current.learners.size(); ++i) {
    const LearnerMember& each = current.learners[i];
    if (each.moves()) return ChangeVerdict::kBusy;
    if (((change.takers >> i & 1) != 0) != (each.partitions == takers)) {
      return ChangeVerdict::kNotHeld;
    }
  }
  return current.merge.number == 0xffff ? ChangeVerdict::kTooMany : ChangeVerdict::kAllowed;
}

/// A merge must be able to finish, so it only lets replicas go that others of their group replace.
ChangeVerdict judge_during_merge(const Configuration& current, const Change& change) {
  if (change.verb == ChangeVerb::kRetire) return ChangeVerdict::kAllowed;
  if (change.verb != ChangeVerb::kRemove) return ChangeVerdict::kBusy;
  const PartitionMask group = current.learners[*current.learner_index(change.member)].partitions;
  return replicas_of(current, group) > 1 ? ChangeVerdict::kAllowed : ChangeVerdict::kTooFew;
}

void finish_merge(Configuration& next) {
  for (LearnerMember& each : next.learners) {
    each.partitions = next.merge.outcome_for(each.partitions);
    if (each.partitions == PartitionMask{}) each = LearnerMember{kNoNode, {}, {}, 0};
  }
  next.merge = {next.merge.number};
}

PartitionMask left_after_move(const Configuration& current, PartitionMask group,
                              const Change& change) {
  const bool is_first_split = group == kAllPartitions && current.versions.rules().can_grow();
  return PartitionMask{raw(is_first_split ? kAllSlices : group) & ~raw(change.partitions)};
}

ChangeVerdict judge_move(const Configuration& current, const Change& change) {
  const auto& learners = current.learners;
  if (change.kind != JoinKind::kReplica || change.takers == 0 ||
      change.takers >> learners.size() != 0)
    return ChangeVerdict::kNoSuchMember;
  if (current.merge.is_under_way()) return ChangeVerdict::kBusy;
  const PartitionMask group = group_of_takers(current, change);
  if (!contains(group, change.partitions)) return judge_merge(current, change);
  bool any_stays = false;
  for (std::uint32_t i = 0; i < learners.size(); ++i) {
    const bool takes = (change.takers >> i & 1) != 0;
    if (takes && learners[i].partitions != group) return ChangeVerdict::kNotHeld;
    any_stays |= !takes && learners[i].partitions == group;
  }
  const PartitionMask rest = left_after_move(current, group, change);
  if (!is_run(change.partitions) || !is_run(rest)) return ChangeVerdict::kNotAnEnd;
  return any_stays ? ChangeVerdict::kAllowed : ChangeVerdict::kTooFew;
}

void begin_move(Configuration& next, const Change& change) {
  const PartitionMask group = group_of_takers(next, change);
  if (!contains(group, change.partitions)) {
    next.merge = {static_cast<std::uint16_t>(next.merge.number + 1), change.partitions, group};
    return;
  }
  const PartitionMask rest = left_after_move(next, group, change);
  for (std::uint32_t i = 0; i < next.learners.size(); ++i) {
    LearnerMember& each = next.learners[i];
    if (each.partitions != group) continue;
    each.keeps = (change.takers >> i & 1) != 0 ? change.partitions : rest;
    // Should it still be gone, the coordinator retires it anew, which calls the move off.
    each.retired = {};
  }
}

std::size_t merge_offset(const WireConfiguration& m) {
  return sizeof m + (std::size_t{m.acceptors} + m.learners) * sizeof(WireMember) +
         std::size_t{m.retired} * m.learners * sizeof(u64le);
}

std::size_t versions_offset(const WireConfiguration& m) {
  return merge_offset(m) +
         ((m.trailers & WireConfiguration::kHasMerge) != 0 ? sizeof(WireMerge) : 0);
}

Versions versions_at(std::span<const std::byte> bytes, const WireConfiguration& m) {
  if ((m.trailers & WireConfiguration::kHasVersions) == 0) return {};
  return from_wire(*reinterpret_cast<const WireVersions*>(&bytes[versions_offset(m)]));
}

FoundingId founding_at(std::span<const std::byte> bytes, const WireConfiguration& m) {
  if ((m.trailers & WireConfiguration::kHasFounding) == 0) return kNoFounding;
  const std::size_t offset = versions_offset(m) + sizeof(WireVersions);
  return FoundingId{reinterpret_cast<const u64le*>(&bytes[offset])->get()};
}

/// A later feature level may append to a configuration, and its number must still be read.
bool has_valid_size(std::span<const std::byte> bytes, const WireConfiguration& m) {
  const bool has_versions = (m.trailers & WireConfiguration::kHasVersions) != 0;
  const bool has_founding = (m.trailers & WireConfiguration::kHasFounding) != 0;
  const std::size_t size = versions_offset(m) + (has_versions ? sizeof(WireVersions) : 0) +
                           (has_founding ? sizeof(u64le) : 0);
  if (bytes.size() < size || !versions_at(bytes, m).covers({})) return false;
  const Rules rules = versions_at(bytes, m).rules();
  if (has_founding && (!rules.has_founding_id() || !is_named(founding_at(bytes, m)))) return false;
  return rules.level > kNewestLevel ||
         (bytes.size() == size && m.trailers < 2 * WireConfiguration::kHasFounding);
}

GroupMerge merge_in(std::span<const std::byte> bytes, const WireConfiguration& head) {
  const auto& m = *reinterpret_cast<const WireMerge*>(&bytes[merge_offset(head)]);
  return {static_cast<std::uint16_t>(m.number), PartitionMask{m.givers.get()},
          PartitionMask{m.takers.get()}};
}

bool is_valid(const GroupMerge& merge) {
  return merge.number != 0 && (merge.is_under_way() ? is_run(merge.givers) && is_run(merge.takers)
                                                    : merge.takers == PartitionMask{});
}

}  // namespace

bool valid_configuration(std::span<const std::byte> bytes) {
  if (bytes.size() < sizeof(WireConfiguration)) return false;
  const auto& m = *reinterpret_cast<const WireConfiguration*>(bytes.data());
  if (m.epoch == 0 || m.epoch > kNodeIdMax - kFirstAssignedId - 1 || m.retired > 1) return false;
  if (m.base == 0 || m.from < m.base) return false;
  if (m.acceptors == 0 || m.acceptors > kAcceptorsMax) return false;
  if (m.learners == 0 || m.learners > kLearnersMax) return false;
  const std::size_t count = std::size_t{m.acceptors} + m.learners;
  if (!has_valid_size(bytes, m)) return false;
  if ((m.trailers & WireConfiguration::kHasMerge) != 0 && !is_valid(merge_in(bytes, m)))
    return false;
  const WireMember* member = members(bytes);
  for (std::size_t i = 0; i < count; ++i) {
    const bool empty = member[i].id == 0;
    if (member[i].id >= kNodeIdMax || (member[i].keeps & ~member[i].partitions) != 0) return false;
    if (empty && i < m.acceptors) return false;
    for (std::size_t k = 0; k < i && !empty; ++k) {
      if (member[k].id.get() == member[i].id.get()) return false;
    }
  }
  return true;
}

std::size_t encode(const Configuration& configuration, std::span<std::byte> out) {
  CHECK(out.size() >= kConfigurationBytesMax);
  CHECK(configuration.acceptors.size() <= kAcceptorsMax &&
        configuration.learners.size() <= kLearnersMax);
  WireConfiguration m{};
  m.epoch = configuration.epoch;
  m.acceptors = static_cast<std::uint8_t>(configuration.acceptors.size());
  m.learners = static_cast<std::uint8_t>(configuration.learners.size());
  m.from = raw(configuration.from);
  m.base = raw(configuration.base);
  std::copy(configuration.operations.begin(), configuration.operations.end(), m.operations.begin());
  m.retired = std::any_of(configuration.learners.begin(), configuration.learners.end(),
                          [](const LearnerMember& each) { return each.retired != Instance{}; });
  const GroupMerge& merge = configuration.merge;
  if (merge.number != 0) m.trailers |= WireConfiguration::kHasMerge;
  if (configuration.versions != Versions{}) m.trailers |= WireConfiguration::kHasVersions;
  if (is_named(configuration.founding)) m.trailers |= WireConfiguration::kHasFounding;
  std::memcpy(out.data(), &m, sizeof m);
  std::size_t at = sizeof m;
  const auto put = [&](const auto& member) {
    std::memcpy(out.data() + at, &member, sizeof member);
    at += sizeof member;
  };
  for (const Member& each : configuration.acceptors) {
    put(WireMember{raw(each.id), each.endpoint.address, each.endpoint.port, std::uint16_t{0},
                   each.incarnation, 0ull});
  }
  for (const LearnerMember& each : configuration.learners) {
    put(WireMember{raw(each.id), each.endpoint.address, each.endpoint.port,
                   static_cast<std::uint16_t>(each.keeps), each.incarnation, raw(each.partitions)});
  }
  for (const LearnerMember& each : configuration.learners) {
    if (m.retired != 0) put(u64le{raw(each.retired)});
  }
  if ((m.trailers & WireConfiguration::kHasMerge) != 0) {
    put(WireMerge{merge.number, static_cast<std::uint16_t>(merge.givers),
                  static_cast<std::uint16_t>(merge.takers)});
  }
  if ((m.trailers & WireConfiguration::kHasVersions) != 0) put(to_wire(configuration.versions));
  if (is_named(configuration.founding)) put(u64le{raw(configuration.founding)});
  return at;
}

Configuration decode(std::span<const std::byte> bytes, const Configuration& current) {
  const auto& m = *reinterpret_cast<const WireConfiguration*>(bytes.data());
  Configuration next;
  next.epoch = m.epoch;
  next.from = Instance{m.from.get()};
  next.base = Instance{m.base.get()};
  next.group = current.group;
  next.dissemination = current.dissemination;
  std::copy(m.operations.begin(), m.operations.end(), next.operations.begin());
  const WireMember* member = members(bytes);
  for (std::uint32_t i = 0; i < m.acceptors; ++i, ++member) {
    next.acceptors.push_back(
        {NodeId{member->id.get()}, {member->address, member->port}, member->incarnation});
  }
  for (std::uint32_t i = 0; i < m.learners; ++i, ++member) {
    next.learners.push_back({NodeId{member->id.get()},
                             {member->address, member->port},
                             PartitionMask{member->partitions.get()},
                             member->incarnation,
                             Instance{},
                             PartitionMask{member->keeps.get()}});
  }
  const auto* retired = reinterpret_cast<const u64le*>(member);
  for (std::uint32_t i = 0; i < m.learners && m.retired != 0; ++i) {
    next.learners[i].retired = Instance{retired[i].get()};
  }
  if ((m.trailers & WireConfiguration::kHasMerge) != 0) next.merge = merge_in(bytes, m);
  next.versions = versions_at(bytes, m);
  next.founding = founding_at(bytes, m);
  return next;
}

Versions versions_in(std::span<const std::byte> bytes) {
  if (!valid_configuration(bytes)) return {};
  return versions_at(bytes, *reinterpret_cast<const WireConfiguration*>(bytes.data()));
}

FoundingId founding_in(std::span<const std::byte> bytes) {
  if (!valid_configuration(bytes)) return kNoFounding;
  return founding_at(bytes, *reinterpret_cast<const WireConfiguration*>(bytes.data()));
}

std::uint64_t fingerprint(const Configuration& configuration, const SettingsFingerprint& settings) {
  std::array<std::byte, kConfigurationBytesMax> bytes;
  const std::size_t size = encode(configuration, bytes);
  return dataplane::hash_bytes(std::span(bytes).first(size),
                               settings.under(configuration.versions.rules()));
}

ChangeRequest to_wire(const Change& change) {
  ChangeRequest wire{};
  wire.operation = change.operation;
  wire.incarnation = change.comes.incarnation;
  wire.partitions = raw(change.partitions);
  wire.member = raw(change.member);
  wire.address = change.comes.endpoint.address;
  wire.port = change.comes.endpoint.port;
  wire.verb = static_cast<std::uint8_t>(change.verb);
  wire.kind = static_cast<std::uint8_t>(change.kind);
  wire.takers = change.takers;
  wire.versions = to_wire(change.versions);
  return wire;
}

Change from_wire(const ChangeRequest& wire) {
  return {wire.operation,
          static_cast<ChangeVerb>(wire.verb),
          static_cast<JoinKind>(wire.kind),
          NodeId{wire.member.get()},
          {kNoNode, {wire.address, wire.port}, wire.incarnation},
          PartitionMask{wire.partitions.get()},
          wire.takers,
          from_wire(wire.versions)};
}

const char* to_string(ChangeVerdict verdict) {
  switch (verdict) {
    case ChangeVerdict::kAllowed:
      return "allowed";
    case ChangeVerdict::kDone:
      return "done";
    case ChangeVerdict::kNoSuchMember:
      return "there is no such member";
    case ChangeVerdict::kAlreadyMember:
      return "another member already has that address";
    case ChangeVerdict::kTooMany:
      static_assert(kAcceptorsMax == 15 && kLearnersMax == 16);
      return "the cluster is at its limit of 15 acceptors or 16 replicas; remove one first";
    case ChangeVerdict::kTooFew:
      return "it is the last acceptor, or the last replica that holds its partitions; add another "
             "one first";
    case ChangeVerdict::kBusy:
      return "another membership change is in progress; try again when it has finished";
    case ChangeVerdict::kLastState:
      return "no other replica has its state yet; wait until one has caught up";
    case ChangeVerdict::kNotHeld:
      return "replicas that hold other partitions can only take all partitions of a neighbouring "
             "group, and --to must then list their whole group";
    case ChangeVerdict::kNotAnEnd:
      return "a replica must hold consecutive partitions, so only its first or last ones can move";
  }
  return "unknown";
}

ChangeVerdict judge(const Configuration& current, const Change& change) {
  const auto& done = current.operations;
  if (std::find(done.begin(), done.end(), change.operation) != done.end()) {
    return ChangeVerdict::kDone;
  }
  if (change.verb == ChangeVerb::kUpgrade) {
    if (current.versions.covers(change.versions)) return ChangeVerdict::kDone;
    // The givers of a merge execute nothing any more, so they could not follow.
    return current.merge.is_under_way() ? ChangeVerdict::kBusy : ChangeVerdict::kAllowed;
  }
  if (change.verb == ChangeVerb::kMove) return judge_move(current, change);
  if (change.verb == ChangeVerb::kMoved) return ChangeVerdict::kAllowed;
  const bool acceptor = change.kind == JoinKind::kAcceptor;
  if (change.verb != ChangeVerb::kAdd) {
    const bool member = acceptor ? current.acceptor_index(change.member).has_value()
                                 : current.learner_index(change.member).has_value();
    if (!member) return ChangeVerdict::kNoSuchMember;
  }
  if (!acceptor && current.merge.is_under_way()) return judge_during_merge(current, change);
  if (change.verb == ChangeVerb::kRetire) return ChangeVerdict::kAllowed;
  // The only one is not replaced: the new one would have nobody to ask for what was decided.
  const bool only = acceptor && current.acceptors.size() == 1;
  if (change.verb == ChangeVerb::kReplace && only) return ChangeVerdict::kTooFew;
  if (change.verb != ChangeVerb::kRemove) return judge_coming(current, change);
  const auto learners = std::count_if(current.learners.begin(), current.learners.end(),
                                      [](const LearnerMember& each) { return each.id != kNoNode; });
  const bool last = acceptor ? only : learners == 1;
  return last ? ChangeVerdict::kTooFew : ChangeVerdict::kAllowed;
}

Configuration changed(const Configuration& current, const Change& change, Instance instance,
                      Instance base) {
  Configuration next = current;
  ++next.epoch;
  next.from = instance + 1;
  next.base = base;
  std::copy_backward(current.operations.begin(), current.operations.end() - 1,
                     next.operations.end());
  next.operations[0] = change.operation;
  if (change.verb == ChangeVerb::kUpgrade) {
    next.versions.raise_to(change.versions);
    return next;
  }
  Member comes = change.comes;
  comes.id = NodeId{kFirstAssignedId + next.epoch};
  if (change.kind == JoinKind::kAcceptor) {
    const auto goes = current.acceptor_index(change.member);
    if (change.verb == ChangeVerb::kAdd) next.acceptors.push_back(comes);
    if (change.verb == ChangeVerb::kReplace) next.acceptors[*goes] = comes;
    if (change.verb == ChangeVerb::kRemove) next.acceptors.erase(next.acceptors.begin() + *goes);
    return next;
  }
  for (LearnerMember& each : next.learners) {
    if (change.verb == ChangeVerb::kMoved) each.partitions = each.side();
    each.keeps = {};
  }
  if (change.verb == ChangeVerb::kMove) begin_move(next, change);
  if (change.verb == ChangeVerb::kMoved) finish_merge(next);
  const LearnerMember learner{comes.id, comes.endpoint, change.partitions, comes.incarnation};
  const auto goes = current.learner_index(change.member);
  if (change.verb == ChangeVerb::kRetire) next.learners[*goes].retired = instance;
  if (change.verb == ChangeVerb::kAdd) add_learner(next, learner);
  if (change.verb == ChangeVerb::kReplace) next.learners[*goes] = learner;
  if (change.verb == ChangeVerb::kRemove) next.learners[*goes] = LearnerMember{kNoNode, {}, {}, 0};
  return next;
}

void ConfigurationBoard::publish(const Configuration& configuration) {
  std::array<std::byte, kWords * 8> bytes{};
  const std::size_t size = encode(configuration, bytes);
  turn_.fetch_add(1, std::memory_order_acq_rel);
  bytes_.store(size, std::memory_order_release);
  for (std::size_t i = 0; i < kWords; ++i) {
    std::uint64_t word = 0;
    std::memcpy(&word, bytes.data() + i * 8, 8);
    words_[i].store(word, std::memory_order_release);
  }
  turn_.fetch_add(1, std::memory_order_release);
}

std::vector<std::byte> ConfigurationBoard::read() const {
  while (true) {
    const std::uint64_t turn = turn_.load(std::memory_order_acquire);
    std::vector<std::byte> bytes(kWords * 8);
    const std::uint64_t size = bytes_.load(std::memory_order_acquire);
    for (std::size_t i = 0; i < kWords; ++i) {
      const std::uint64_t word = words_[i].load(std::memory_order_acquire);
      std::memcpy(bytes.data() + i * 8, &word, 8);
    }
    if (turn % 2 != 0 || turn_.load(std::memory_order_acquire) != turn) continue;
    bytes.resize(size);
    return bytes;
  }
}

void ConfigurationNews::on_frame(const Received& in, const Configuration& own, bool teach,
                                 Nanos now, Effects& effects) {
  const std::uint32_t epoch = in.frame.header->config_epoch;
  if (epoch == own.epoch || now < quiet_until_) return;
  if (epoch > own.epoch) {
    ask(in.from, now, effects);
  } else if (teach) {
    quiet_until_ = now + kNewsInterval;
    tell(in.from, own, effects);
  }
}

void ConfigurationNews::ask(const Endpoint& whom, Nanos now, Effects& effects) {
  if (now < quiet_until_) return;
  quiet_until_ = now + kNewsInterval;
  effects.pull_configuration(whom);
}

void ConfigurationNews::tell(const Endpoint& to, const Configuration& configuration,
                             Effects& effects) {
  std::array<std::byte, kConfigurationBytesMax> bytes;
  const std::size_t size = encode(configuration, bytes);
  Outgoing& out = effects.send_now(to, MessageType::kConfiguration, size);
  std::memcpy(out.message(), bytes.data(), size);
}

}  // namespace annulus::consensus
