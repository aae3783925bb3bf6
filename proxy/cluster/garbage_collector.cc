#include "proxy/cluster/garbage_collector.h"

#include <algorithm>
#include <utility>

#include "services/kv/kv_codec.h"
#include "services/kv/kv_removals.h"

namespace annulus::proxy {
namespace {

constexpr Nanos kGarbageQuestionInterval = 2 * kSecond;
/// A command leads to one question, an interval after it was noticed, when it has been executed.
constexpr Nanos kGarbageQuestionPeriod = 2 * kGarbageQuestionInterval - 1;
/// Less garbage is left to the ordinary writes and ticks, because a replica keeps even more than
/// this in free blocks.
constexpr std::uint64_t kGarbageBytesLeast = 4U << 20U;
/// After a tick it pauses this many times as long as the tick took, so clients keep most of the
/// workers' time.
constexpr Nanos kPausePerFreeingTick = 2;

}  // namespace

bool GarbageCollector::may_have_garbage(Nanos now) {
  const bool was_active = now < asks_until_;
  const std::uint64_t commands = total_count(state_.shared, ProxyCounter::kCommandsReplicated);
  if (std::exchange(commands_seen_, commands) != commands || state_.expiring_keys != 0) {
    asks_until_ = now + kGarbageQuestionPeriod;
  }
  return was_active;
}

void GarbageCollector::send_due(Nanos now) {
  due_at_ = kNever;
  if (!state_.is_first() || state_.options.services.kv == 0) return;
  // A replica may be loading until the store has reported its limit.
  const bool may_send = state_.shared.store_limit_bytes != 0 && !state_.refuses_commands;
  if (!may_have_garbage(now) || !may_send) {
    due_at_ = now + kGarbageQuestionInterval;
    return;
  }
  partitions_.resize(statemachine::kPartitionsMax);
  for (std::uint32_t place = 0; place < partitions_.size(); ++place) {
    if (!state_.has_group_at(place)) continue;
    Partition& partition = partitions_[place];
    if (now >= partition.due_at) {
      partition.sent_at = now;
      partition.due_at = send(place, now) ? kNever : now + kGarbageQuestionInterval;
    }
    due_at_ = std::min(due_at_, partition.due_at);
  }
}

bool GarbageCollector::send(std::uint32_t place, Nanos now) {
  namespace kv = statemachine::kv;
  // The tick has the time 0, so it does not move the clock.
  constexpr kv::KvRequest kTick{.op = kv::KvOp::kTime, .flags = kv::kNoSweep};
  constexpr kv::KvRequest kQuestion{.op = kv::KvOp::kStatus, .flags = kv::kRemovalsFlag};
  const bool is_tick = partitions_[place].has_garbage;
  const kv::KvRequest& request = is_tick ? kTick : kQuestion;
  std::vector<std::byte> body(kv::body_bytes(request));
  kv::encode(request, body);
  return sessions_.submit_own(statemachine::PartitionMap::answered_by(place),
                              is_tick ? 0 : statemachine::kReadOnly, body, tag_for(place), now);
}

void GarbageCollector::on_answer(const statemachine::Completion& completion, Nanos now) {
  Partition& partition = partitions_[id_of(completion)];
  Nanos pause = kGarbageQuestionInterval;
  if (completion.status != statemachine::CommandStatus::kOk) {
    partition.has_garbage = false;
  } else if (partition.has_garbage) {
    partition.has_garbage = false;
    pause = std::min(pause, kPausePerFreeingTick * (now - partition.sent_at));
  } else if (statemachine::kv::decode_as<statemachine::kv::KvRemovals>(completion.reply)
                 .unfreed_bytes >= kGarbageBytesLeast) {
    partition.has_garbage = true;
    asks_until_ = now + kGarbageQuestionPeriod;
    pause = 0;
  }
  partition.due_at = now + pause;
  due_at_ = std::min(due_at_, partition.due_at);
}

}  // namespace annulus::proxy
