#include "consensus/membership/founding_check.h"

#include <algorithm>
#include <cstddef>

namespace annulus::consensus {
namespace {

constexpr Nanos kQuorumExpectedWithin = 500 * kMillisecond;
/// A quorum waits for the other nodes, because one of them may know better. It waits longer with
/// logs, since an acceptor that misses the founding then has to be admitted.
constexpr Nanos kWaitForRestInMemory = 100 * kMillisecond;
constexpr Nanos kWaitForRestWithLogs = kSecond;

}  // namespace

void FoundingCheck::on_answer(NodeId sender, std::uint32_t config_epoch,
                              const HistoryAnswer& answer) {
  const std::uint64_t first = raw(kFirstInstance);
  if (answer.accepted_below > first || answer.below > first || config_epoch > 1) {
    has_met_history_ = true;
  } else if (const auto place = members_.acceptor_index(sender); place && answer.complete != 0) {
    empty_logs_ = empty_logs_ | just(*place);
  }
}

FoundingCheck::Verdict FoundingCheck::judge(Nanos now) {
  const bool has_log = options_.has_log;
  if (has_log ? has_met_history_ : greetings_.is_remembered) return Verdict::kJoin;
  const std::size_t acceptors =
      1 + (has_log ? static_cast<std::uint32_t>(size(empty_logs_)) : greetings_.acceptors);
  // If a replica has data, an acceptor that has not answered may have the log that belongs to it.
  const std::size_t needed = has_heard_of_data_ ? members_.acceptors.size()
                                                : static_cast<std::size_t>(members_.majority());
  if (acceptors < needed) {
    return now - begun_at_ < kQuorumExpectedWithin ? Verdict::kPending : Verdict::kNoQuorum;
  }
  quorum_at_ = std::min(quorum_at_, now);
  const bool have_all_answered =
      has_log ? acceptors == options_.acceptors_listed
              : 1 + greetings_.members == members_.acceptors.size() + members_.learners.size();
  const Nanos wait = has_log ? kWaitForRestWithLogs : kWaitForRestInMemory;
  return have_all_answered || now - quorum_at_ >= wait ? Verdict::kFound : Verdict::kPending;
}

}  // namespace annulus::consensus
