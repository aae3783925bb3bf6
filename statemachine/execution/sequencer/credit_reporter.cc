#include "statemachine/execution/sequencer/credit_reporter.h"

#include <algorithm>

#include "statemachine/execution/memory_limit.h"

namespace annulus::statemachine {
namespace {

/// A group compares its offers with its room this often, while it executes writes.
constexpr Nanos kMeasureEvery = 5 * kMillisecond;
constexpr std::size_t kOffersPerValue =
    (InternalProposal::kBytesMax - sizeof(BatchHeader)) / command_bytes(sizeof(CreditReport));

}  // namespace

bool CreditReporter::can_report() const {
  return context_.has_shared_credit() && context_.options.limits.reports &&
         !proposal_.undecided() && !sequencer_.is_loading() && !context_.state.is_given;
}

Nanos CreditReporter::deadline() const {
  if (!can_report()) return kNever;
  if (looked_at_ != sequencer_.sequenced()) return 0;
  return measured_at_ != sequencer_.sequenced() ? measure_from_ : kNever;
}

bool CreditReporter::report_if_due(Nanos now) {
  if (now < deadline()) return true;
  const auto services = static_cast<std::uint32_t>(context_.services.size());
  bool is_due = false;
  for (std::uint32_t id = 1; id < services; ++id) {
    is_due |= is_running_out(static_cast<std::uint8_t>(id));
  }
  if (is_due && !sequencer_.drain()) return false;
  looked_at_ = sequencer_.sequenced();
  if (!is_due && now < measure_from_) return true;
  measure_from_ = now + kMeasureEvery;
  // Workers that are never idle are far from the limit, so this needs no pause of its own.
  if (!context_.ring.empty() || sequencer_.is_busy()) return true;
  measured_at_ = looked_at_;
  reports_.clear();
  for (std::uint32_t id = 1; id < services && reports_.size() < kOffersPerValue; ++id) {
    const auto service = static_cast<std::uint8_t>(id);
    const bool is_needed = is_running_out(service);
    if (!is_needed && context_.state.credit.find(service) == nullptr) continue;
    if (context_.services[id] == nullptr || context_.services[id]->owned() == nullptr) continue;
    const CreditReport report = measure(service);
    if (is_needed || is_too_generous(report)) reports_.push_back(report);
  }
  if (!reports_.empty()) proposal_.propose<CreditReport>(reports_, now);
  return true;
}

/// A service with a reserve always has an offer, because a replica that loads cannot make one.
bool CreditReporter::is_running_out(std::uint8_t service) const {
  Service* const offering = context_.services[service];
  if (offering == nullptr || offering->owned() == nullptr) return false;
  const CreditAccount* const account = context_.state.credit.find(service);
  if (account == nullptr) return offering->memory_limit() != nullptr;
  return account->any_offer(context_.held_partitions(), [account](const CreditOffer& offer) {
    // A full group must not report after each write to the others.
    const std::uint64_t offered = std::clamp(offer.room.get(), offer.share / 16, offer.share.get());
    return offer.share == 0 || offer.requests < account->requests ||
           account->spent - offer.spent > offered / 2;
  });
}

bool CreditReporter::is_too_generous(const CreditReport& report) const {
  const CreditAccount& account = *context_.state.credit.find(report.service);
  return account.any_offer(context_.held_partitions(), [&](const CreditOffer& offer) {
    return report.offer.room < account.credit(offer, false) / 2 ||
           report.offer.room_with_headroom < account.credit(offer, true) / 2;
  });
}

CreditReport CreditReporter::measure(std::uint8_t service) const {
  const SharedCredit& credit = context_.state.credit;
  OwnedService& owned = *context_.services[service]->owned();
  CreditOffer offer{.room = owned.room(), .room_with_headroom = owned.room()};
  std::uint64_t share = owned.room();
  if (const MemoryLimit* const limit = owned.memory_limit()) {
    offer.room = limit->room_for_credit(false);
    offer.room_with_headroom = limit->room_for_credit(true);
    share = credit_share(limit->used_bytes() + owned.room());
    // A write that is larger than the usual share gets its own.
    std::uint64_t awaited = 0;
    for (const CreditWait& wait : credit.waits()) {
      const bool has_passed = context_.state.sessions.has_reached(wait.session, wait.sequence + 1);
      if (wait.service == service && !has_passed) awaited = std::max(awaited, wait.bytes.get());
    }
    share += awaited;
  }
  offer.share = std::max<std::uint64_t>(share, 1);
  if (const CreditAccount* const account = credit.find(service)) {
    offer.requests = account->requests;
    offer.spent = account->spent;
  }
  return {.service = service,
          .partitions = static_cast<std::uint16_t>(raw(context_.held_partitions())),
          .offer = offer};
}

}  // namespace annulus::statemachine
