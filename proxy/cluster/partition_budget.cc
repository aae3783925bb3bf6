#include "proxy/cluster/partition_budget.h"

#include <algorithm>
#include <cstddef>

#include "services/native/decode.h"

namespace annulus::proxy {
namespace {

/// Between two statuses a proxy admits this fraction of the limit, so the headroom suffices for six
/// proxies that all write to the same partition.
constexpr std::uint64_t kAdmittedShare = 16;
/// Eviction removes an overdraft in less time.
constexpr Nanos kOverdraftTimeMax = kSecond;

}  // namespace

PartitionBudget::Verdict PartitionBudget::judge(std::uint8_t service,
                                                std::span<const std::byte> body, bool evicts,
                                                Nanos now) {
  namespace kv = statemachine::kv;
  parts_.assign(1, {service, body});
  if (service == statemachine::kSystemService) {
    std::uint32_t count = 0;
    parts_.resize(body.size() / sizeof(statemachine::AtomicPart));
    parts_.resize(statemachine::parse_atomic(body, parts_, count) ? count : 0);
  }
  growing_.clear();
  std::uint64_t growth = 0;
  for (const statemachine::AtomicCommand& part : parts_) {
    kv::KvCommand command;
    if (part.service != kv_service_ ||
        kv::decode(part.body, command) != statemachine::CommandStatus::kOk ||
        command.uses_headroom || kv::growth_of(command) == 0) {
      continue;
    }
    growth += kv::growth_of(command);
    growing_.push_back(static_cast<std::size_t>(part.body.data() - body.data()));
  }
  if (growth == 0) return Verdict::kAdmit;
  // The bound on growth can be far too high, so it does not decide about a refusal.
  const bool fits = used_bytes_ + std::min<std::uint64_t>(growth, body.size()) <= limit_bytes_;
  const std::uint64_t share_bytes = limit_bytes_ / kAdmittedShare / threads_;
  full_since_ = fits ? kNever : std::min(full_since_, now);
  if (fits && (admitted_bytes_ == 0 || admitted_bytes_ + growth <= share_bytes)) {
    admitted_bytes_ += growth;
    waiting_since_ = kNever;
    return Verdict::kAdmit;
  }
  // Keys may have been deleted since the last status.
  const bool may_fit_soon = fits || (evicts && now - full_since_ < kOverdraftTimeMax);
  if (may_fit_soon || waiting_since_ == kNever) waiting_since_ = std::max(now, asked_at_ + 1);
  if (wants_status()) return Verdict::kWait;
  waiting_since_ = kNever;
  return Verdict::kRefuse;
}

void PartitionBudget::grant_headroom(std::span<std::byte> body) const {
  for (const std::size_t at : growing_) {
    body[at + offsetof(statemachine::kv::KvHead, flags)] |=
        std::byte{statemachine::kv::kUsesHeadroom};
  }
}

void PartitionBudget::learn(const statemachine::kv::KvStatus& status, Nanos asked_at) {
  used_bytes_ = status.used_bytes;
  limit_bytes_ = status.limit_bytes;
  admitted_bytes_ = 0;
  asked_at_ = asked_at;
}

}  // namespace annulus::proxy
