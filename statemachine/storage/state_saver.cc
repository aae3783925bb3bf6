#include "statemachine/storage/state_saver.h"

#include <algorithm>
#include <cstdio>

#include "dataplane/defect.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine {

using consensus::Instance;
using consensus::PartExchange;
using consensus::StatePart;

namespace {
constexpr std::uint64_t kPageBytes = 4'096;
}  // namespace

std::uint64_t StateSaver::state_bytes() const {
  std::uint64_t sum = 0;
  for (std::uint32_t service = 0; service < parts_.count(); ++service) {
    const SegmentStore* const store = parts_.store(service);
    if (store != nullptr) sum += std::uint64_t{store->count()} * store->segment_bytes();
  }
  return sum;
}

/// So much of the memory may be written to by the largest class, about.
std::uint64_t StateSaver::needed() const {
  std::uint64_t most = 0;
  for (const Domain& each : domains_) {
    const SegmentStore& store = each.owned->segments();
    const std::uint64_t segments = store.count() / each.owned->key_classes() + 1;
    most = std::max(most, 2 * segments * store.segment_bytes());
  }
  return std::min<std::uint64_t>(most, memory_.memory().size());
}

bool StateSaver::copies() const {
  if (given_up_) return false;
  if (copier_) return copier_->pass() == StateCopier::Pass::kCopy;
  return stage_ == Stage::kClasses && memory_.warm() >= needed();
}

void StateSaver::step(Instance executed, const Bytes& bytes, Nanos now) {
  if (given_up_) {
    if (exchange_ != nullptr) exchange_->pass(PartExchange::Phase::kGivenUp);
    return;
  }
  if (stage_ == Stage::kHash) {
    if (hash_image(memory_, hashed_, bytes.copied)) stage_ = Stage::kDone;
    return;
  }
  if (!copier_ && stage_ != Stage::kClasses) begin_copier();
  if (copier_) return copy(executed, bytes, now);
  if (copies()) return copy_class(executed);
  std::uint64_t at = memory_.warm();
  const std::uint64_t enough = std::min(needed(), at + bytes.touched);
  for (; at < enough; at += kPageBytes) memory_.memory().data()[at] = std::byte{};
  memory_.uses(at);
}

void StateSaver::begin_copier() {
  using What = StateCopier::What;
  What what = What::kFirst;
  if (still_) what = exchange_ == nullptr ? What::kHashed : What::kAll;
  if (stage_ == Stage::kAnswers) what = What::kSessions;
  if (exchange_ != nullptr) memory_.image() = {};
  copier_.emplace(parts_, memory_, what);
}

void StateSaver::copy(Instance executed, const Bytes& bytes, Nanos now) {
  using Pass = StateCopier::Pass;
  if (copier_->pass() == Pass::kCopy && !still_since_) {
    position_ = executed;
    still_since_ = now;
    if (stage_ == Stage::kFirst) memory_.image().instance = executed;
  }
  copier_->step(copier_->pass() == Pass::kTouch ? bytes.touched : bytes.copied);
  const Pass pass = copier_->pass();
  if (still_since_ && pass != Pass::kCopy) {
    stood_still_ += now - *still_since_;
    still_since_.reset();
  }
  if (pass == Pass::kFailed) {
    std::fprintf(stderr, "error: %s\n", copier_->status().error().message.c_str());
    return give_up();
  }
  if (pass != Pass::kDone) return;
  copier_.reset();
  stage_ == Stage::kFirst ? end_first() : end_answers();
}

void StateSaver::end_first() {
  for (std::uint32_t service = 0; service < parts_.count() && !still_; ++service) {
    OnDemandState* const state = parts_.by_class(service);
    if (state == nullptr) continue;
    domains_.push_back({static_cast<std::uint8_t>(service), parts_.services[service]->owned(),
                        state, state->refusals()});
  }
  if (exchange_ == nullptr) return end_directory();
  stage_ = domains_.empty() ? Stage::kDone : Stage::kClasses;
  end({.kind = StatePart::Kind::kFirst,
       .last = domains_.empty(),
       .position = position_,
       .state_bytes = state_bytes()});
}

void StateSaver::copy_class(Instance executed) {
  Domain& domain = domains_[domain_];
  const SegmentStore& store = domain.owned->segments();
  const StatePart part{.kind = StatePart::Kind::kClass,
                       .service = domain.service,
                       .key_class = static_cast<std::uint16_t>(key_class_),
                       .position = executed + (DEFECT(kPositionAhead) ? 1 : 0)};
  if (domain.state->refusals() != domain.refusals) return give_up();
  memory_.image() = {};
  for (std::uint32_t i = 0; i < store.id_end(); ++i) {
    const SegmentId id{i};
    if (!store.live(id) || store.key_class(id) != key_class_ || domain.state->needed_first(id)) {
      continue;
    }
    // Entries that moved from class to class may be copied twice: more than there is room for.
    if (++domain.segments > store.count_max()) return give_up();
    append_segment(memory_, domain.service, store.bytes(id));
  }
  memory_.uses(memory_.image().bytes);
  if (++key_class_ == domain.owned->key_classes()) {
    key_class_ = 0;
    if (++domain_ == domains_.size()) stage_ = Stage::kAnswers;
  }
  end(part);
}

void StateSaver::end_answers() {
  for (const Domain& each : domains_) {
    if (each.state->refusals() != each.refusals) return give_up();
    const u64le weight = each.state->weight();
    append_segment(memory_, each.service, std::as_bytes(std::span{&weight, 1}));
  }
  end({.kind = StatePart::Kind::kAnswers, .last = true, .position = position_});
}

void StateSaver::end_directory() {
  for (const Domain& each : domains_) {
    const LeftOut left{parts_.used_bytes(each.service), each.owned->room(), each.service, {}};
    append_segment(memory_, kLeftOut, std::as_bytes(std::span{&left, 1}));
  }
  stage_ = still_ ? Stage::kDone : Stage::kHash;
}

void StateSaver::end(const StatePart& part) {
  exchange_->part() = part;
  exchange_->stood_still() = stood_still_;
  exchange_->pass(PartExchange::Phase::kCopied);
}

void StateSaver::note(const AtomicCommand& command, bool part) {
  const auto domain = std::ranges::find(domains_, command.service, &Domain::service);
  if (domain == domains_.end() || given_up_ || stage_ >= Stage::kHash) return;
  const Command whole{nullptr, command.body};
  if (!part && domain->state->moves_on(whole)) return;
  classes_.clear();
  if (!domain->state->classes_of(whole, classes_)) return give_up();
  if (classes_.size() < 2 || domain->owned->divides(whole)) return;
  const auto index = static_cast<std::size_t>(domain - domains_.begin());
  const auto copied = std::ranges::count_if(
      classes_, [&](std::uint32_t each) { return this->copied(index, each); });
  if (copied != 0 && copied != std::ssize(classes_)) give_up();
}

}  // namespace annulus::statemachine
