#include "recovery/import/old_sessions.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>

namespace annulus::recovery {
namespace {

using statemachine::CachedAnswer;
using statemachine::CommandStatus;
using statemachine::LimitEntry;
using statemachine::SegmentHeader;
using statemachine::SessionRecord;

constexpr std::uint16_t kOldLayoutVersion = 1;
/// Key classes below this one hold records. The class after it holds pieces of long commands.
constexpr std::uint32_t kOldRootClass = 16;

/// All records of a segment have the same size, and follow this without gaps.
struct OldRecordsHead {
  u32le record_bytes;
  std::array<std::uint8_t, 60> padding;
};

/// In the root segment this follows the number of sessions ever opened, unless the replica holds
/// all partitions and has no limits. The limits fill the rest.
struct OldHeld {
  u64le partitions;
  u64le since;
};

enum class OldEntryState : std::uint8_t { kEmpty = 0, kKept = 1, kDropped = 2 };

/// A record has the layout of SessionRecord, with the size of an entry in `speculated`. One entry
/// follows it for each place of the window, and each entry is followed by room for its reply.
struct OldEntry {
  u64le sequence;
  u64le hash;
  u16le bytes;
  CommandStatus status;
  OldEntryState state;
  u32le partitions;  // by pack_run(); 0 stands for those that the root names
};
static_assert(sizeof(OldEntry) == 24);

/// Moves a value off the front of `bytes`. Returns false if there are too few.
template <typename T>
bool take_front(std::span<const std::byte>& bytes, T& value) {
  if (bytes.size() < sizeof value) return false;
  std::memcpy(static_cast<void*>(&value), bytes.data(), sizeof value);
  bytes = bytes.subspan(sizeof value);
  return true;
}

}  // namespace

Status OldSessions::add(std::span<const std::byte> segment) {
  std::span<const std::byte> content = segment;
  SegmentHeader header{};
  if (!take_front(content, header) || header.magic != statemachine::kSegmentMagic ||
      header.version != kOldLayoutVersion || header.service != statemachine::kSystemService ||
      header.used_bytes != segment.size()) {
    return Error{"a segment of the sessions has a damaged header"};
  }
  if (header.key_class == statemachine::SessionDirectory::kLongCommandClass) {
    piece_segments_.emplace_back(segment.begin(), segment.end());
    return {};
  }
  const bool is_sound = header.key_class == kOldRootClass ? add_root(content)
                                                          : add_records(header.key_class, content);
  if (!is_sound) return Error{"a segment of the sessions is malformed"};
  return {};
}

bool OldSessions::add_root(std::span<const std::byte> content) {
  u64le opened;
  if (has_root_ || !take_front(content, opened)) return false;
  has_root_ = true;
  ever_opened_ = opened;
  if (content.empty()) return true;
  OldHeld held{};
  if (!take_front(content, held)) return false;
  held_ = {consensus::PartitionMask{held.partitions.get()}, consensus::Instance{held.since.get()}};
  for (LimitEntry limit{}; take_front(content, limit);) limits_.push_back(limit);
  return content.empty() && limits_.size() <= statemachine::kLimitEntriesMax &&
         (held_.partitions == consensus::kAllPartitions || is_run(held_.partitions));
}

/// A segment without records counts, too: it decides whether a later session finds room.
bool OldSessions::add_records(std::uint32_t group, std::span<const std::byte> content) {
  OldRecordsHead head{};
  if (group >= kOldRootClass || !take_front(content, head)) return false;
  const std::uint32_t bytes = head.record_bytes;
  if (bytes < sizeof(SessionRecord) || content.size() % bytes != 0) return false;
  slab_segments_.push_back({group, bytes});
  for (; !content.empty(); content = content.subspan(bytes)) {
    if (!add_record(content.first(bytes))) return false;
  }
  return true;
}

bool OldSessions::add_record(std::span<const std::byte> bytes) {
  SessionRecord record{};
  if (!take_front(bytes, record)) return false;
  const std::uint64_t window = record.window;
  const std::uint64_t entry_bytes = sizeof(OldEntry) + statemachine::padded(record.reply_bytes);
  if (!std::has_single_bit(window) || record.speculated != entry_bytes ||
      window * entry_bytes > bytes.size()) {
    return false;
  }
  record.speculated = 0;
  records_.push_back(record);
  for (std::uint64_t place = 0; place < window; ++place) {
    std::span<const std::byte> reply = bytes.subspan(place * entry_bytes, entry_bytes);
    OldEntry entry{};
    if (!take_front(reply, entry) || entry.state > OldEntryState::kDropped ||
        entry.bytes > record.reply_bytes) {
      return false;
    }
    if (entry.state == OldEntryState::kEmpty || entry.sequence < record.floor) continue;
    if (entry.sequence % window != place || entry.sequence - record.floor >= window) return false;
    const bool is_kept = entry.state == OldEntryState::kKept;
    reply = reply.first(is_kept ? entry.bytes.get() : 0);
    answers_.push_back({.session = record.id,
                        .sequence = entry.sequence,
                        .bytes = static_cast<std::uint32_t>(reply.size()),
                        .status = is_kept ? entry.status : CommandStatus::kReplyDropped,
                        .partitions = static_cast<std::uint8_t>(entry.partitions.get()),
                        .zero = 0});
    replies_.insert(replies_.end(), reply.begin(), reply.end());
  }
  return true;
}

Status OldSessions::restore(statemachine::EngineState& state) const {
  if (!has_root_) return Error{"the first segment of the sessions is missing"};
  state.held = held_;
  state.limits = limits_;
  statemachine::SessionDirectory& sessions = state.sessions;
  sessions.clear(ever_opened_);
  const auto slab = [&](const auto& kind) { return sessions.memory().restore_segments(kind, 1); };
  const auto record = [&](const SessionRecord& each) { return sessions.restore(each); };
  const auto executed = [&](const CachedAnswer& answer) {
    return sessions.restore_executed({answer.session, answer.sequence});
  };
  const auto pieces = [&](const auto& segment) { return sessions.restore_pieces(segment); };
  if (std::ranges::all_of(slab_segments_, slab) && std::ranges::all_of(records_, record) &&
      std::ranges::all_of(answers_, executed) && std::ranges::all_of(piece_segments_, pieces) &&
      sessions.long_commands().complete()) {
    return {};
  }
  return Error{
      "the sessions are damaged, or need more than 'sessions' and 'session_memory_mb' allow"};
}

/// The table does not say which key class an answer belongs to.
void OldSessions::restore_answers(statemachine::AnswerCache& cache) const {
  const consensus::PartitionMask held{raw(held_.partitions) &
                                      raw(consensus::first_partitions(partitions_))};
  const std::byte* reply = replies_.data();
  for (CachedAnswer answer : answers_) {
    if (answer.partitions == 0 && partitions_ > 1) answer.partitions = pack_run(held);
    cache.keep(statemachine::kSequencerClass, answer, reply);
    reply += answer.bytes;
  }
}

}  // namespace annulus::recovery
