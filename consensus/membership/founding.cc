#include "consensus/membership/founding.h"

#include <algorithm>

namespace annulus::consensus {

Founding::Founding(const FoundingOptions& options, const Configuration& initial_members, Nanos now)
    : options_(options),
      count_(static_cast<std::uint32_t>(initial_members.acceptors.size())),
      self_(initial_members.acceptor_index(options.self).value_or(count_)),
      quiet_from_(now + options.quiet_period) {
  CHECK(options.token != 0 && self_ < count_ && count_ <= kAcceptorsMax);
  for (std::uint32_t i = 0; i < count_; ++i)
    founders_.ids[i] = raw(initial_members.acceptors[i].id);
  founders_.tokens[self_] = options.token;
}

void Founding::on_answer(const FoundingAnswer& answer, Nanos now) {
  if (verdict_ != Verdict::kWait) return;
  const bool has_same_ids = answer.founders.ids == founders_.ids;
  if (answer.is_founded != 0) {
    const bool is_listed = has_same_ids && answer.founders.tokens[self_] == options_.token;
    verdict_ = is_listed ? Verdict::kFounder : Verdict::kJoin;
    founders_ = answer.founders;
    return;
  }
  const std::uint32_t sender = answer.sender;
  if (!has_same_ids || answer.settings != options_.settings) return;
  if (sender >= count_ || sender == self_) return;
  founders_.tokens[sender] = answer.founders.tokens[sender];
  reports_[sender] = {answer.founders, now + kSecond};
}

void Founding::on_cluster_exists() {
  if (verdict_ == Verdict::kWait) verdict_ = Verdict::kJoin;
}

/// Hearing every token would not be enough. One answer may be from before a founding, and another
/// from a disk that was lost after it. Equal lists show that all tokens are older than any vote.
void Founding::tick(Nanos now) {
  if (verdict_ != Verdict::kWait) return;
  for (std::uint32_t i = 0; options_.majority_waits && i < count_; ++i) {
    // The lists could never be equal if only some had heard a founder before it died.
    if (i != self_ && now >= reports_[i].recent_until) founders_.tokens[i] = 0;
  }
  const auto others = static_cast<std::uint32_t>(size(disagreeing()));
  const bool has_majority = reports_empty(now) && 2 * others < count_;
  majority_since_ = has_majority ? std::min(majority_since_, now) : kNever;
  if (!has_majority) return;
  const bool has_waited = now - majority_since_ >= options_.majority_waits.value_or(kNever);
  if (others == 0 || has_waited) verdict_ = Verdict::kFounder;
}

std::optional<FoundingAnswer> Founding::answer(Nanos now) const {
  if (!reports_empty(now)) return std::nullopt;
  // The answer may arrive when the asker is an acceptor already. This head then proves nothing.
  return FoundingAnswer{.head = {.below = raw(kFirstInstance), .starting = 1},
                        .founders = founders_,
                        .sender = static_cast<std::uint8_t>(self_),
                        .settings = options_.settings};
}

AcceptorSet Founding::awaited(Nanos now) const {
  AcceptorSet silent{};
  for (std::uint32_t i = 0; i < count_; ++i) {
    if (i != self_ && now >= reports_[i].recent_until) silent = silent | just(i);
  }
  return size(silent) != 0 ? silent : disagreeing();
}

bool Founding::reports_empty(Nanos now) const {
  return verdict_ == Verdict::kWait && options_.may_create && now >= quiet_from_;
}

AcceptorSet Founding::disagreeing() const {
  AcceptorSet others{};
  for (std::uint32_t i = 0; i < count_; ++i) {
    if (i != self_ && reports_[i].founders != founders_) others = others | just(i);
  }
  return others;
}

}  // namespace annulus::consensus
