#include "tests/sim/faults/intruder.h"

#include <algorithm>
#include <cstring>
#include <iterator>
#include <utility>

#include "consensus/wire/messages.h"
#include "dataplane/hash.h"
#include "dataplane/link/packet.h"
#include "node/simulation/world/world.h"
#include "tests/support/message_names.h"

namespace annulus::sim {
namespace {

namespace auth = dataplane::auth;

constexpr std::uint32_t kAttackedPpm = 10'000;
constexpr std::size_t kRecordedMax = 48;
constexpr std::size_t kDueMax = 256;
constexpr Nanos kRotationStep = 40 * kMillisecond;

auth::Secret draw_secret(Rng& rng) {
  auth::Secret secret{};
  for (std::byte& byte : secret) byte = static_cast<std::byte>(rng.next());
  return secret;
}

std::uint64_t route_hash(std::uint64_t content, const Endpoint& from, const Endpoint& to) {
  const std::array<std::uint32_t, 4> route = {from.address, from.port, to.address, to.port};
  return dataplane::hash_bytes(std::as_bytes(std::span(route)), content);
}

/// The types of the frames that begin in a link packet or a bare frame.
std::vector<std::uint8_t> message_types(std::span<const std::byte> content) {
  if (dataplane::links::is_link_packet(content)) {
    dataplane::links::ParsedPacket packet;
    CHECK(parse_link_packet(content, static_cast<std::uint32_t>(content.size()), packet));
    if (packet.segment != nullptr && packet.segment->offset != 0) return {};
    content = content.subspan(packet.body_offset);
  }
  std::vector<std::uint8_t> types;
  while (content.size() >= sizeof(dataplane::FrameHeader)) {
    const auto& header = *reinterpret_cast<const dataplane::FrameHeader*>(content.data());
    types.push_back(header.type);
    const std::size_t bytes = sizeof header + header.message_bytes + header.payload_bytes;
    content = content.subspan(std::min(bytes, content.size()));
  }
  return types;
}

}  // namespace

Intruder::Intruder(World& world, std::uint64_t cluster, Rng rng)
    : world_(world),
      cluster_(cluster),
      rng_(rng),
      keyring_(std::make_shared<auth::SharedKeyring>(auth::Keyring{draw_secret(rng_)})) {}

std::uint32_t Intruder::on_start(const Endpoint& endpoint) {
  Target& target = targets_[endpoint];
  target.due.clear();
  for (const Datagram& datagram : target.recorded) {
    send(endpoint, datagram, rng_.coin() ? 0 : 5 * kMillisecond);
  }
  return ++target.starts;
}

void Intruder::rotate() {
  rotate_at_ = world_.now() + kRotationStep;
  auth::Keyring keys = keyring_->load();
  if (!keys.spare) {
    const auth::Secret next = draw_secret(rng_);
    if (auth::key_id(next) != auth::key_id(keys.current)) keys.spare = next;
  } else if (!keys.spare_is_previous) {
    keys = {*keys.spare, keys.current, true};
  } else {
    keys = {keys.current};
    ++rotations_;
  }
  keyring_->store(keys);
}

void Intruder::on_sent(const Endpoint& from, const Endpoint& to, std::span<const std::byte> content,
                       std::span<const std::byte> sealed) {
  if (auth::parse_envelope(sealed) == nullptr) return;
  if (world_.now() >= rotate_at_) rotate();
  ++sent_[route_hash(dataplane::hash_bytes(content), from, to.multicast() ? Endpoint{} : to)];
  bool chosen = content.empty() ? rng_.chance(10 * kAttackedPpm) : rng_.chance(kAttackedPpm);
  for (const std::uint8_t type : message_types(content)) {
    chosen = chosen || !types_attacked_[type];
    types_attacked_.set(type);
  }
  if (chosen) attack(from, to, content, sealed);
}

void Intruder::attack(const Endpoint& from, const Endpoint& to, std::span<const std::byte> content,
                      std::span<const std::byte> sealed) {
  const Endpoint victim = to.multicast() ? any_but(from) : to;
  if (!targets_.contains(victim)) return;
  const std::vector<std::byte> copy(sealed.begin(), sealed.end());
  std::vector<std::byte> altered = copy;
  altered[rng_.below(altered.size())] ^= std::byte{1} << rng_.below(8);
  // These arrive before the real datagram, whose number they must not use up.
  send(victim, {from, altered, true}, 0);
  send(victim, {from, with_wrong_key(sealed), true}, 0);
  send(victim, {any_but(from), copy, true}, 0);
  if (!content.empty()) send(victim, {from, {content.begin(), content.end()}, true}, 0);
  if (!to.multicast()) send(any_but(to), {from, copy, true}, 0);

  send(victim, {from, copy}, 200 * kMicrosecond);
  send(victim, {from, copy}, 300 * kMillisecond);
  std::deque<Datagram>& recorded = targets_[victim].recorded;
  if (recorded.size() == kRecordedMax) recorded.pop_front();
  recorded.push_back({from, copy});
}

/// The datagram with a tag by another secret, under that secret's id or under the real one.
std::vector<std::byte> Intruder::with_wrong_key(std::span<const std::byte> sealed) {
  std::vector<std::byte> forged(sealed.begin(), sealed.end());
  auto& envelope = *reinterpret_cast<auth::Envelope*>(forged.data());
  const auth::Secret secret = draw_secret(rng_);
  if (rng_.coin()) envelope.key = auth::key_id(secret);
  if (rng_.coin()) envelope.number = envelope.number + 1'000'000;
  if (rng_.coin()) std::memcpy(envelope.salt.data(), secret.data(), envelope.salt.size());
  auth::PacketKey key;
  key.set(secret);
  envelope.tag =
      key.authenticate(envelope.nonce(), std::span(forged).subspan(auth::kTaggedFrom), {});
  return forged;
}

Endpoint Intruder::any_but(const Endpoint& endpoint) {
  while (true) {
    const auto index = static_cast<std::ptrdiff_t>(rng_.below(targets_.size()));
    const Endpoint chosen = std::next(targets_.begin(), index)->first;
    if (chosen != endpoint) return chosen;
  }
}

void Intruder::send(const Endpoint& to, Datagram datagram, Nanos within) {
  auto& due = targets_[to].due;
  if (due.size() < kDueMax)
    due.emplace(world_.now() + rng_.between(0, within), std::move(datagram));
}

bool Intruder::next_for(const Endpoint& endpoint, Datagram& datagram) {
  auto& due = targets_[endpoint].due;
  if (due.empty() || due.begin()->first > world_.now()) return false;
  datagram = std::move(due.extract(due.begin()).mapped());
  ++(datagram.is_forged ? forged_ : replayed_);
  return true;
}

void Intruder::on_accepted(const dataplane::RxFrame& datagram, const Endpoint& at,
                           std::uint32_t start, bool clock_jumped) {
  std::vector<std::byte> content(datagram.head.bytes().begin(), datagram.head.bytes().end());
  content.insert(content.end(), datagram.payload.bytes().begin(), datagram.payload.bytes().end());
  const std::uint64_t hash = dataplane::hash_bytes(content);
  const std::uint64_t route = route_hash(hash, datagram.from, at);
  const auto times_sent = [&](std::uint64_t key) {
    const auto found = sent_.find(key);
    return found == sent_.end() ? 0 : found->second;
  };
  const std::uint32_t sent = times_sent(route) + times_sent(route_hash(hash, datagram.from, {}));
  Acceptance& before = accepted_[route];
  const bool restarted = std::exchange(before.start, start) != start && before.times != 0;
  if (restarted && clock_jumped) before.times = 0;
  if (++before.times <= sent) return;
  const char* const how = sent == 0   ? " that was never sent to it by "
                          : restarted ? " again after a restart, from "
                                      : " twice, from ";
  fail(to_string(at) + " accepted a datagram" + how + to_string(datagram.from));
}

void Intruder::fail(const std::string& what) { world_.failure().set("secret: " + what); }

void Intruder::count(std::map<std::string, std::uint64_t>& counters) const {
  counters["intruder.forged"] = forged_;
  counters["intruder.replayed"] = replayed_;
  counters["intruder.rotations"] = rotations_;
  for (std::uint8_t type = 1; type <= consensus::kMessageTypeLast; ++type) {
    if (!types_attacked_[type]) continue;
    counters[std::string("intruder.") + to_string(static_cast<consensus::MessageType>(type))] = 1;
  }
}

}  // namespace annulus::sim
