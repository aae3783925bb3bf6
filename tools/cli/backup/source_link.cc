#include "tools/cli/backup/source_link.h"

#include <algorithm>

namespace annulus::tools {
namespace {

using consensus::MessageType;
using consensus::StateOffer;
using recovery::ReceiverCounter;

constexpr Nanos kSourceSilentMax = 5 * kSecond;
constexpr Nanos kAskWhilePreparing = 20 * kMillisecond;
constexpr Nanos kRenewLeaseEvery = 500 * kMillisecond;

}  // namespace

SourceLink::SourceLink(BackupSource source, const statemachine::UnitTable& units, Nanos now)
    : source_(std::move(source)),
      options_{.probe_after = 200 * kMillisecond, .peer_silent = kSourceSilentMax},
      peer_(units, options_, counters_),
      wanted_(std::max(source_.position, consensus::kFirstInstance)),
      unanswered_since_(now) {}

void SourceLink::want_root(consensus::Instance instance) {
  wanted_ = instance;
  peer_.want(recovery::Peer::Wish{.from = instance, .least = instance});
}

void SourceLink::on_frame(const consensus::Received& in, Nanos now) {
  if (in.type != MessageType::kStateChunk && in.type != MessageType::kStateManifest) return;
  unanswered_since_ = kNever;
  if (in.type == MessageType::kStateChunk) return peer_.on_chunk(in, now);
  const auto& manifest = consensus::message<consensus::StateManifest>(in.frame);
  const auto offer = static_cast<StateOffer>(manifest.offer);
  is_prepared_ |= offer == StateOffer::kHere;
  has_accepted_ |= offer != StateOffer::kNone;
  if (offer == StateOffer::kNone) {
    may_have_ended_ |= has_accepted_;
    failure_ = "has no state to give at the moment, or serves too many backups";
  } else if (offer == StateOffer::kExpired) {
    may_have_ended_ = true;
    failure_ =
        "no longer keeps the state that was being read. It has restarted, or the cluster writes "
        "much faster than the backup reads, in which case a lower load helps, or a higher "
        "--max-rate of `backup`";
  }
  peer_.on_manifest(manifest, now);
}

void SourceLink::tick(Nanos now, consensus::Effects& effects, bool heard) {
  if (heard && unanswered_since_ != kNever && now - unanswered_since_ > kSourceSilentMax) {
    may_have_ended_ = true;
    failure_ = "does not answer";
  }
  if (now >= ask_at_) {
    ask_at_ = now + (is_prepared_ ? kRenewLeaseEvery : kAskWhilePreparing);
    unanswered_since_ = std::min(unanswered_since_, now);
    effects.send_now(source_.address, MessageType::kStateAsk, consensus::StateAsk{raw(wanted_)});
  }
  peer_.tick(source_.address, now, effects, heard);
  if (!failure_.empty()) return;
  if (counters_[ReceiverCounter::kChangedMidway].get() != 0) {
    may_have_ended_ = true;
    failure_ = "does not answer";
  }
  if (counters_[ReceiverCounter::kRefused].get() != 0) {
    failure_ =
        "has a checkpoint that is damaged, or that does not fit this program's services. Take the "
        "backup with the program that the cluster runs";
  }
}

void SourceLink::release(consensus::Effects& effects) const {
  effects.send_now(source_.address, MessageType::kStateAsk, consensus::StateAsk{});
}

}  // namespace annulus::tools
