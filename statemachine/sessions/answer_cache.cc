#include "statemachine/sessions/answer_cache.h"

#include <algorithm>
#include <array>

#include "dataplane/hash.h"

namespace annulus::statemachine {
namespace {

constexpr std::size_t kAnswerLogBytesLeast = 1'024;
/// All logs are trimmed when they have grown by this share of the limit.
constexpr std::uint64_t kTrimShare = 8;

}  // namespace

AnswerCache::AnswerCache(std::span<Service* const> services, const SessionFloors& floors,
                         std::uint64_t bytes_max)
    : floors_(floors),
      bytes_max_(bytes_max),
      first_log_{0, key_class_of(kSequencerClass) + 1},
      trim_at_bytes_(bytes_max / kTrimShare) {
  for (std::size_t id = 1; id < services.size(); ++id) {
    Service* const service = services[id];
    std::uint32_t classes = service == nullptr ? 0 : 1;
    if (classes != 0 && service->owned() != nullptr) classes = std::max(service->key_classes(), 1U);
    first_log_.push_back(first_log_.back() + classes);
  }
  logs_ = std::vector<AnswerLog>(first_log_.back());
}

/// Keeps at least half of the log free after a trim, so that each answer is moved only a few times.
bool AnswerCache::keep_in_full_log(AnswerLog& log, const CachedAnswer& answer,
                                   const std::byte* reply) {
  log.trim(floors_);
  CachedAnswer kept = answer;
  const bool dropped = !log.has_room(answer) && bytes() + answer.size() > bytes_max_ &&
                       answer.bytes > floors_.reply_bytes(answer.session);
  if (dropped) {
    kept.status = CommandStatus::kReplyDropped;
    kept.bytes = 0;
  }
  const std::size_t wanted = std::max(2 * log.used() + kept.size(), kAnswerLogBytesLeast);
  if (wanted > log.capacity() || wanted < log.capacity() / 16) resize(log, wanted + log.used());
  log.append(kept, reply);
  return !dropped;
}

void AnswerCache::reserve(ClassId id, std::uint64_t bytes) {
  AnswerLog& log = log_of(id);
  // Most answers of an old image are not needed any more, and must not crowd out those that are.
  if (bytes <= bytes_max_ / 2 - std::min(bytes_max_ / 2, this->bytes()))
    resize(log, log.used() + bytes);
}

void AnswerCache::resize(AnswerLog& log, std::size_t capacity) {
  bytes_.fetch_add(capacity - log.capacity(), std::memory_order_relaxed);  // may wrap, to subtract
  log.resize(capacity);
}

void AnswerCache::trim() {
  for (AnswerLog& log : logs_) {
    if (log.capacity() == 0) continue;
    log.trim(floors_);
    if (log.capacity() > 2 * log.used()) resize(log, log.used());
  }
  trim_at_bytes_ = bytes() + std::max(bytes(), bytes_max_ / kTrimShare);
}

void AnswerCache::clear() {
  for (AnswerLog& log : logs_) log.clear();
  bytes_.store(0, std::memory_order_relaxed);
  trim_at_bytes_ = bytes_max_ / kTrimShare;
}

void AnswerCache::clear(ClassId id) {
  bytes_.fetch_sub(log_of(id).capacity(), std::memory_order_relaxed);
  log_of(id).clear();
}

ContentHash AnswerCache::hash() const {
  ContentHash hash;
  for_each([&](ClassId, const CachedAnswer& answer) {
    const bool may_be_dropped = answer.status == CommandStatus::kReplyDropped ||
                                answer.is_of_tick != 0 ||
                                answer.bytes > floors_.reply_bytes(answer.session);
    const CommandStatus status = may_be_dropped ? CommandStatus::kReplyDropped : answer.status;
    const std::array<u64le, 4> name{answer.session, answer.sequence, answer.partitions,
                                    static_cast<std::uint64_t>(status)};
    const std::uint64_t seed = dataplane::hash_bytes(std::as_bytes(std::span{name}));
    hash.add(may_be_dropped ? seed : dataplane::hash_bytes(answer.reply(), seed));
  });
  return hash;
}

}  // namespace annulus::statemachine
