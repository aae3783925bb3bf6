#include "statemachine/batch/shared_credit.h"

#include <algorithm>

namespace annulus::statemachine {

const CreditReport* CreditReport::parse(const Command& command) {
  const CommandHeader& header = *command.header;
  if (header.service != kSystemService || header.flags != 0 || header.session != 0 ||
      command.body.size() != sizeof(CreditReport)) {
    return nullptr;
  }
  const auto* const report = reinterpret_cast<const CreditReport*>(command.body.data());
  return report->kind == SystemCommand::kCredit && report->zero == 0 ? report : nullptr;
}

std::uint64_t CreditAccount::credit(const CreditOffer& offer, bool uses_headroom) const {
  const std::uint64_t offered = std::min(offer.room_for(uses_headroom), offer.share.get());
  return offered - std::min(offered, spent - offer.spent);
}

const CreditAccount* SharedCredit::find(std::uint8_t service) const {
  const auto found = std::ranges::find(accounts_, service, &CreditAccount::service);
  return found == accounts_.end() ? nullptr : &*found;
}

CreditAccount& SharedCredit::account_of(std::uint8_t service) {
  const auto found = std::ranges::find(accounts_, service, &CreditAccount::service);
  return found == accounts_.end() ? accounts_.emplace_back(CreditAccount{service}) : *found;
}

bool SharedCredit::covers(const Charge& charge) const {
  const CreditAccount* const account = find(charge.service);
  return account != nullptr && !account->any_offer(charge.partitions, [&](const auto& offer) {
    return account->credit(offer, charge.uses_headroom) < charge.bytes;
  });
}

bool SharedCredit::covers(std::span<const Charge> charges) const {
  return std::ranges::all_of(charges, [this](const Charge& each) { return covers(each); });
}

void SharedCredit::spend(const Charge& charge) {
  CreditAccount& account = account_of(charge.service);
  account.spent = account.spent + charge.bytes;
}

SharedCredit::Verdict SharedCredit::admit(const WriteName& write, std::span<const Charge> charges) {
  for (const Charge& charge : charges) {
    if (!covers(charge)) return wait_or_refuse(write, charge);
  }
  for (const Charge& charge : charges) spend(charge);
  return Verdict::kAdmitted;
}

/// An older offer refuses nothing, because the group may have freed memory since.
SharedCredit::Verdict SharedCredit::wait_or_refuse(const WriteName& write, const Charge& charge) {
  CreditAccount& account = account_of(charge.service);
  auto wait = std::ranges::find_if(waits_, [&](const CreditWait& each) {
    return each.session == write.session && each.service == charge.service;
  });
  if (wait == waits_.end()) {
    if (waits_.size() == kWaitsMax) waits_.erase(waits_.begin());
    wait = waits_.insert(waits_.end(), {charge.service, write.session});
  }
  const bool has_waited = write.sequence < wait->sequence_next;
  const auto is_too_small = [&](const CreditOffer& offer) {
    const std::uint64_t taken = wait->requests == kRequestsMax ? account.spent - offer.spent : 0;
    return offer.requests >= wait->request &&
           offer.room_for(charge.uses_headroom) < charge.bytes + taken;
  };
  if (has_waited && account.any_offer(charge.partitions, is_too_small)) return Verdict::kNoSpace;
  const auto is_awaited = [&](const CreditOffer& offer) { return offer.requests < wait->request; };
  if (wait->sequence != write.sequence) wait->requests = 0;
  if (!has_waited || !account.any_offer(charge.partitions, is_awaited)) {
    wait->request = account.requests = account.requests + 1;
    if (wait->requests < kRequestsMax) ++wait->requests;
  }
  wait->sequence = write.sequence;
  wait->sequence_next = std::max(wait->sequence_next.get(), write.sequence + 1);
  wait->bytes = charge.bytes;
  return Verdict::kWait;
}

/// One request then serves a whole pipeline of writes to a full group.
bool SharedCredit::hold_back(const WriteName& write, std::uint64_t sequence_next) {
  bool is_held = false;
  for (CreditWait& wait : waits_) {
    if (wait.session != write.session || wait.sequence_next <= sequence_next) continue;
    is_held = true;
    if (wait.sequence != sequence_next) continue;
    wait.sequence_next = std::max(wait.sequence_next.get(), write.sequence + 1);
  }
  return is_held;
}

/// All replicas of a group report, and one that lags must not replace a newer offer. A report from
/// the future belongs to a history that a restore has undone.
void SharedCredit::take(const CreditReport& report) {
  CreditAccount& account = account_of(report.service);
  const CreditOffer& offer = report.offer;
  if (offer.requests > account.requests || offer.spent > account.spent) return;
  for (std::size_t i = 0; i < account.offers.size(); ++i) {
    CreditOffer& last = account.offers[i];
    const bool is_newer = offer.requests >= last.requests && offer.spent >= last.spent;
    if (is_newer && (report.partitions >> i & 1U) != 0) last = offer;
  }
}

/// The charge of one byte makes every earlier report older than the empty offers.
void SharedCredit::void_offers(std::uint8_t service) {
  if (find(service) == nullptr) return;
  spend({.service = service, .bytes = 1});
  CreditAccount& account = account_of(service);
  account.offers.fill({.spent = account.spent});
}

bool SharedCredit::restore(const CreditAccount& account) {
  if (find(account.service) != nullptr) return false;
  accounts_.push_back(account);
  return true;
}

bool SharedCredit::restore(const CreditWait& wait) {
  if (waits_.size() == kWaitsMax) return false;
  waits_.push_back(wait);
  return true;
}

}  // namespace annulus::statemachine
