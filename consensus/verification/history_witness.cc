#include "consensus/verification/history_witness.h"

#include <algorithm>

#include "dataplane/defect.h"

namespace annulus::consensus {
namespace {

/// A busy log refuses reads.
constexpr Nanos kReadAnchorAgain = 100 * kMillisecond;

}  // namespace

Anchor HistoryWitness::own() const {
  // No-ops are all alike, so they tell no two histories apart.
  for (Instance i = acceptor_.chosen_below() - 1; i >= kFirstInstance; i = i - 1) {
    const Acceptor::Accepted held = acceptor_.accepted(i);
    if (!held.chosen) break;
    if (!held.value->noop()) return {raw(i), held.value->content_hash};
  }
  return {};
}

AnchorVerdict HistoryWitness::check(const Anchor& anchor, Nanos now, Effects& effects) {
  const Instance instance{anchor.instance.get()};
  if (instance >= acceptor_.chosen_below()) return AnchorVerdict::kOpen;
  if (instance < acceptor_.trimmed_below()) return AnchorVerdict::kFits;
  if (DEFECT(kAnchorIgnored)) return AnchorVerdict::kFits;
  const auto verdict = [&](std::uint64_t content_hash) {
    return content_hash == anchor.content_hash ? AnchorVerdict::kFits : AnchorVerdict::kDiffers;
  };
  const Acceptor::Accepted held = acceptor_.accepted(instance);
  if (held.chosen) return verdict(held.value->content_hash);
  if (acceptor_.log_repair().lost(instance)) return AnchorVerdict::kFits;
  Read* read = std::ranges::find(reads_, instance, &Read::instance);
  if (read == reads_.end()) {
    read = &reads_[next_read_++ % reads_.size()];
    *read = {.instance = instance, .asked_at = now - kReadAnchorAgain};
  }
  if (read->done) return read->lost ? AnchorVerdict::kFits : verdict(read->content_hash);
  if (now - read->asked_at >= kReadAnchorAgain) {
    read->asked_at = now;
    effects.read({.instance = instance, .fragments = 0});
  }
  return AnchorVerdict::kOpen;
}

void HistoryWitness::on_read(const LogValue& value) {
  Read* const read = std::ranges::find(reads_, value.wanted.instance, &Read::instance);
  if (read == reads_.end()) return;
  read->done = true;
  read->lost = value.ballot == kNoBallot;
  read->content_hash = value.value.content_hash;
}

}  // namespace annulus::consensus
