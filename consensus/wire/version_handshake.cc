#include "consensus/wire/version_handshake.h"

#include <algorithm>
#include <cstdio>
#include <cstring>

#include "dataplane/auth/envelope.h"
#include "dataplane/auth/keyring.h"

namespace annulus::consensus {

using dataplane::FrameFault;
using dataplane::FrameHeader;

static_assert(dataplane::auth::kNoticeType ==
              static_cast<std::uint8_t>(MessageType::kGreetingAnswer));

std::string to_string(const Heard& heard, std::uint64_t own_cluster) {
  const auto hex = [](std::uint64_t id) {
    char text[24];
    std::snprintf(text, sizeof text, "0x%llx", static_cast<unsigned long long>(id));
    return std::string(text);
  };
  const std::string key = dataplane::auth::key_name(static_cast<std::uint16_t>(heard.theirs));
  switch (heard.discord) {
    case Discord::kWireVersion:
      return "uses wire version " + std::to_string(heard.theirs) + ", but this release uses " +
             std::to_string(dataplane::kWireVersion);
    case Discord::kCluster:
      return "belongs to cluster " + hex(heard.theirs) + ", but the local cluster id is " +
             hex(own_cluster);
    case Discord::kRing:
      return "belongs to ring " + std::to_string(heard.theirs) +
             " of the cluster, which is not the local ring";
    case Discord::kSecretOnlyHere:
      return "has no cluster secret, but this process has one";
    case Discord::kSecretOnlyThere:
      return "has a cluster secret, but this process has none";
    case Discord::kKeyOnlyHere:
      return "does not have key " + key + ", which is the current key of this process";
    case Discord::kKeyOnlyThere:
      return "uses key " + key + ", which the secret file of this process does not have";
    case Discord::kBadTag:
      return "and this process cannot verify some of each other's packets";
    case Discord::kFounding:
      return "holds the data of another founding of the cluster";
    case Discord::kNone:
    case Discord::kSettings:
      break;
  }
  return "";
}

std::string secret_remedy(Discord discord) {
  switch (discord) {
    case Discord::kSecretOnlyHere:
    case Discord::kSecretOnlyThere:
      return "set 'secret_file' in [cluster] for all nodes and clients";
    case Discord::kKeyOnlyHere:
    case Discord::kKeyOnlyThere:
      return "copy the same secret file to all nodes and clients";
    case Discord::kBadTag:
      return "set the same 'id' in [cluster] on both sides; if it is the same, the packets are "
             "forged, damaged, or changed by address translation";
    default:
      return "";
  }
}

VersionHandshake::VersionHandshake(std::string_view settings) {
  settings_bytes_ = static_cast<std::uint16_t>(std::min(settings.size(), settings_.size()));
  std::copy_n(settings.begin(), settings_bytes_, settings_.begin());
}

void VersionHandshake::publish(std::string_view standing) {
  const std::lock_guard lock(publishing_);
  standing_bytes_ = static_cast<std::uint16_t>(std::min(standing.size(), standing_.size()));
  std::copy_n(standing.begin(), standing_bytes_, standing_.begin());
}

void VersionHandshake::send(const Endpoint& to, MessageType type, bool remembers,
                            std::string_view text, Port& port, Nanos now) {
  const Greeting m{serves_, remembers, static_cast<std::uint16_t>(text.size()), {}};
  out_.to = to;
  out_.type = type;
  out_.message_bytes = static_cast<std::uint16_t>(sizeof m + text.size());
  std::memcpy(out_.message(), &m, sizeof m);
  std::memcpy(out_.message() + sizeof m, text.data(), text.size());
  port.send(now, out_);
}

void VersionHandshake::greet(const Endpoint& to, MessageType type, bool remembers, Port& port,
                             Nanos now) {
  send(to, type, remembers, {settings_.data(), settings_bytes_}, port, now);
}

void VersionHandshake::ask(const Endpoint& to, Port& port, Nanos now, std::string_view question) {
  send(to, MessageType::kGreeting, false, question, port, now);
}

/// False before there is anything to tell.
bool VersionHandshake::tell_standing(const Endpoint& to, Port& port, Nanos now) {
  const std::unique_lock lock(publishing_, std::try_to_lock);
  if (!lock) return true;
  if (standing_bytes_ == 0) return false;
  send(to, MessageType::kGreetingAnswer, false, {standing_.data(), standing_bytes_}, port, now);
  return true;
}

/// Replicas and proxies greet the acceptors, so that each of these hears of all.
void VersionHandshake::tick(Port& port, Nanos now) {
  if (now < greet_at_ || settings_bytes_ == 0) return;
  // One without an id may wait to be admitted for hours, and nobody remembers it. Were it eager,
  // acceptors would have no room left for what they hear of others.
  const bool eager = !serves_ && port.identity().node != kNoNode;
  greet_at_ = now + (eager ? kEagerInterval : kInterval);
  const Configuration& members = port.configuration();
  for (const Member& each : members.acceptors) {
    if (each.id == port.identity().node) continue;
    greet(each.endpoint, MessageType::kGreeting, false, port, now);
  }
  // They may be the only ones that remember.
  if (!eager && !members.acceptors.empty()) return;
  for (const LearnerMember& each : members.learners) {
    if (each.id == port.identity().node || each.id == kNoNode) continue;
    greet(each.endpoint, MessageType::kGreeting, false, port, now);
  }
}

void VersionHandshake::on_greeting(const Received& in, Port& port, Nanos now) {
  const FrameHeader& header = *in.frame.header;
  const auto& m = message<Greeting>(in.frame);
  const auto text = entries<char>(m, m.settings_bytes);
  const std::string_view question(text.data(), text.size());
  if (in.type == MessageType::kGreeting && PagedReport::is_question(question)) {
    const std::string page = report_.answer(question);
    if (!page.empty()) send(in.from, MessageType::kGreetingAnswer, false, page, port, now);
    return;
  }
  const bool asks = in.type == MessageType::kGreeting && text.empty();
  if (asks && tell_standing(in.from, port, now)) return;
  if (in.type == MessageType::kGreeting) {
    const bool forgotten = forgot(header, port.configuration(), m.serves == 0);
    greet(in.from, MessageType::kGreetingAnswer, forgotten, port, now);
  }
  if (asks) return;
  // A node that has asked for statuses before its start may still get one, which is no settings.
  if (settings_bytes_ != 0 && question.starts_with('{')) return;
  if (m.serves != 0) note_life(header);
  Heard heard;
  heard.from = in.from;
  heard.node = NodeId{header.sender.get()};
  heard.answer = in.type == MessageType::kGreetingAnswer;
  heard.remembers = m.remembers != 0;
  const Configuration& members = port.configuration();
  heard.members_known = std::max(header.config_epoch.get(), members.epoch) > 1;
  heard.same_members = header.config_epoch == members.epoch;
  heard.memory_may_differ =
      members.versions.rules().lets_memory_differ() || header.config_epoch > members.epoch;
  if (heard.node != kNoNode) {  // as which the places of replicas that went are listed
    if (members.acceptor_index(heard.node)) heard.role = JoinKind::kAcceptor;
    if (members.learner_index(heard.node)) heard.role = JoinKind::kReplica;
  }
  heard.acceptors = static_cast<std::uint8_t>(members.acceptors.size());
  auto* address = heard.members.data();
  for (const Member& each : members.acceptors) *address++ = each.endpoint;
  for (const LearnerMember& each : members.learners) *address++ = each.endpoint;
  heard.votes = members.acceptor_index(port.identity().node).has_value();
  const bool same = std::ranges::equal(text, std::span(settings_).first(settings_bytes_));
  if (!same && settings_bytes_ != 0 && !text.empty()) heard.discord = Discord::kSettings;
  heard.settings_bytes = m.settings_bytes;
  std::copy(text.begin(), text.end(), heard.settings.begin());
  heard_.push(std::move(heard));
}

/// Whether the sender took part before under another epoch; or, if it only `asks` who remembers it,
/// its place has been given away since.
bool VersionHandshake::forgot(const FrameHeader& header, const Configuration& members,
                              bool asks) const {
  const NodeId node{header.sender.get()};
  if (node == kNoNode) return false;
  const bool listed = members.acceptor_index(node) || members.learner_index(node);
  if (asks && members.epoch > 1 && !listed) return true;
  return std::any_of(lives_.begin(), lives_.end(), [&](const Life& life) {
    return life.node == node && life.epoch != header.sender_epoch;
  });
}

void VersionHandshake::note_life(const FrameHeader& header) {
  const NodeId node{header.sender.get()};
  if (node == kNoNode) return;
  const auto same = std::ranges::find(lives_, node, &Life::node);
  Life& life = same != lives_.end() ? *same : lives_[next_life_++ % lives_.size()];
  life = {node, header.sender_epoch};
}

/// Once a second of each stranger, and of so many of them: a flood costs nothing.
bool VersionHandshake::take_notice(const Endpoint& from, Nanos now) {
  Stranger* place = nullptr;
  for (Stranger& each : strangers_) {
    if (each.from == from && now < each.quiet_until) return false;
    if (each.from == from || (place == nullptr && now >= each.quiet_until)) place = &each;
  }
  if (place == nullptr) return false;
  *place = {from, now + kInterval};
  return true;
}

/// `rx` is a notice, or else a sealed datagram that came here because this side has no secret.
void VersionHandshake::on_secret_mismatch(const dataplane::RxFrame& rx, Port& port, Nanos now) {
  using dataplane::auth::Mismatch;
  if (!take_notice(rx.from, now)) return;
  Heard heard;
  heard.from = rx.from;
  heard.unverified = true;
  heard.discord = Discord::kSecretOnlyThere;
  if (const auto* const notice = dataplane::auth::parse_notice(rx.head.bytes())) {
    const bool refused_here = notice->type == dataplane::auth::kReportType;
    heard.theirs = notice->detail;
    if (notice->mismatch == Mismatch::kWireVersion) {
      heard.discord = Discord::kWireVersion;
    } else if (notice->mismatch == Mismatch::kNoSecret) {
      heard.discord = refused_here ? Discord::kSecretOnlyHere : Discord::kSecretOnlyThere;
    } else if (notice->mismatch == Mismatch::kUnknownKey) {
      heard.discord = refused_here ? Discord::kKeyOnlyThere : Discord::kKeyOnlyHere;
    } else if (notice->cluster == port.identity().cluster) {
      heard.discord = Discord::kBadTag;
    } else {
      heard.discord = Discord::kCluster;
      heard.theirs = notice->cluster;
    }
  } else if (settings_bytes_ != 0) {
    greet(rx.from, MessageType::kGreetingAnswer, false, port, now);
  }
  heard_.push(std::move(heard));
}

void VersionHandshake::on_other_founding(const Received& in, Port& port, Nanos now) {
  if (in.type == MessageType::kGreeting) {
    greet(in.from, MessageType::kGreetingAnswer, false, port, now);
  }
  if (!take_notice(in.from, now)) return;
  Heard heard;
  heard.from = in.from;
  heard.discord = Discord::kFounding;
  heard_.push(std::move(heard));
}

void VersionHandshake::on_refused(const dataplane::RxFrame& rx, FrameFault fault, Port& port,
                                  Nanos now) {
  if (fault == FrameFault::kSecretMismatch) return on_secret_mismatch(rx, port, now);
  const bool version = fault == FrameFault::kBadVersion;
  if (!version && fault != FrameFault::kForeignCluster && fault != FrameFault::kForeignRing) return;
  if (!take_notice(rx.from, now)) return;
  const auto& header = *reinterpret_cast<const FrameHeader*>(rx.head.data());
  Heard heard;
  heard.from = rx.from;
  heard.discord = version                                ? Discord::kWireVersion
                  : fault == FrameFault::kForeignCluster ? Discord::kCluster
                                                         : Discord::kRing;
  if (version) {
    heard.theirs = header.version;
  } else {
    dataplane::Frame frame;
    const dataplane::FrameFilter own{header.cluster, header.ring};
    if (open_frame(rx.head, rx.payload, own, frame) != FrameFault::kNone) return;  // garbled
    heard.theirs = fault == FrameFault::kForeignCluster ? header.cluster : header.ring;
    heard.node = NodeId{header.sender.get()};
  }
  const auto answer = static_cast<std::uint8_t>(MessageType::kGreetingAnswer);
  heard.answer = header.type == answer;
  // Clients speak to nodes and not the other way, so that these hear of it anyway.
  if (!heard.answer && settings_bytes_ != 0)
    greet(rx.from, MessageType::kGreetingAnswer, false, port, now);
  heard_.push(std::move(heard));
}

}  // namespace annulus::consensus
