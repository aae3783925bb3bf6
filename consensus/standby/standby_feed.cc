#include "consensus/standby/standby_feed.h"

#include "consensus/wire/fragments.h"

namespace annulus::consensus {
namespace {

/// Values that are sent together share packets, and cost the node one turn.
constexpr Nanos kFeedEvery = kMillisecond;
constexpr Nanos kStreamLasts = kSecond;
/// The links of more streams could use up the buffers that all links of the node share. A standby
/// that gets no values turns to another node.
constexpr std::uint32_t kStreamsMax = 2;
/// Most of the log's queue is left to the members.
constexpr std::uint32_t kStreamReadsMax = 64;

}  // namespace

bool StandbyFeed::on_frame(const Received& in, Nanos now, Effects& effects) {
  if (in.type != MessageType::kFollow) return false;
  const auto& m = message<Follow>(in.frame);
  const Decided held = values_.held();
  effects.send_now(in.from, MessageType::kFollowAnswer, FollowAnswer{m.asked_at, to_wire(held)})
      .is_datagram = true;
  auto standby = std::ranges::find(standbys_, in.from, &Standby::address);
  if (standby == standbys_.end()) {
    standby = std::ranges::min_element(standbys_, {}, &Standby::heard_at);
    set_stream(*standby, 0);
    standby->address = in.from;
  }
  end_silent_streams(now);
  if (standby->stream != m.stream) set_stream(*standby, m.stream);
  standby->heard_at = now;
  standby->lacks = Instance{m.from.get()};
  standby->next = std::max(standby->next, standby->lacks);
  standby->below = Instance{m.below.get()};
  // A silent standby still counts, so that it needs no state transfer after a short outage.
  Instance needed = held.below;
  for (const Standby& each : standbys_) {
    if (each.lacks >= held.from) needed = std::min(needed, each.lacks);
  }
  values_.keep_from(needed);
  return true;
}

void StandbyFeed::set_stream(Standby& standby, std::uint64_t stream) {
  streams_ -= standby.stream != 0 ? 1 : 0;
  standby.stream = streams_ < kStreamsMax ? stream : 0;
  streams_ += standby.stream != 0 ? 1 : 0;
  standby.next = sent_below_ = {};
  standby.reads = 0;
}

void StandbyFeed::end_silent_streams(Nanos now) {
  for (Standby& standby : standbys_) {
    if (standby.stream != 0 && now - standby.heard_at > kStreamLasts) set_stream(standby, 0);
  }
}

void StandbyFeed::send(Nanos now, Effects& effects) {
  send_at_ = now + kFeedEvery;
  end_silent_streams(now);
  sent_below_ = values_.held().below;
  for (Standby& standby : standbys_) {
    if (standby.stream == 0) continue;
    send_next(standby, effects);
    sent_below_ = std::min(sent_below_, standby.next);
  }
}

void StandbyFeed::send_next(Standby& standby, Effects& effects) {
  const Decided held = values_.held();
  const Instance below = std::min(standby.below, held.below);
  const std::uint64_t room_bytes = transport_.link_state(standby.address).room_bytes;
  const std::uint32_t frames_max = effects.size() + Effects::kCapacity / 2;
  for (std::uint64_t bytes = 0; standby.next >= held.from && standby.next < below &&
                                bytes < room_bytes && standby.reads < kStreamReadsMax &&
                                effects.size() < frames_max && effects.room() >= kFragmentsMax;
       ++standby.next) {
    LogValue read{.wanted = {standby.next, ~std::uint64_t{0}, standby.address}};
    const DecidedValues::Lookup lookup = values_.find(read);
    if (lookup == DecidedValues::Lookup::kBusy) return;
    if (lookup == DecidedValues::Lookup::kReading) {
      ++standby.reads;
      continue;
    }
    bytes += sizeof(dataplane::FrameHeader) + sizeof(StandbyValue) + read.value.bytes;
    send_value(read, effects);
  }
}

bool StandbyFeed::on_read(const LogValue& read, Effects& effects) {
  const auto standby = std::ranges::find(standbys_, read.wanted.to, &Standby::address);
  // The acceptor repairs a value that its log has lost.
  if (standby == standbys_.end() || standby->reads == 0 || read.ballot == kNoBallot) return false;
  --standby->reads;
  send_value(read, effects);
  return true;
}

void StandbyFeed::send_value(const LogValue& read, Effects& effects) const {
  send_fragments(read.wanted.to, MessageType::kStandbyValue,
                 StandbyValue{.instance = raw(read.wanted.instance)}, read.value, read.bytes,
                 fragment_bytes(transport_.frame_bytes_max()), effects);
}

}  // namespace annulus::consensus
