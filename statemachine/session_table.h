// Exactly-once: which commands of which sessions were executed, and what they were answered.
// Replicated state, in segments. The first worker asks admit() before a command is executed, and
// whoever has executed it calls record(); sessions open, close and expire only by ordered command
// (T9).
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <cstring>
#include <span>
#include <vector>

#include "consensus/partitions.h"
#include "consensus/types.h"
#include "dataplane/defect.h"
#include "dataplane/hash.h"
#include "statemachine/batch.h"
#include "statemachine/service.h"
#include "statemachine/session_segment.h"
#include "statemachine/sessions/long_commands.h"

namespace annulus::statemachine {

struct SessionTableOptions {
  std::uint32_t sessions_max = 131'072;    // at most kSessionSlotsMax
  std::uint32_t segment_bytes = 1u << 20;  // a session's record must fit
  std::uint32_t segments_max = 4'096;      // a quarter of them may hold bodies of long commands
  bool partial = false;  // and nothing else: other partitions have other bodies, and are to open
                         // the same sessions
};

/// Who asked for a session: a repeated request finds the session it opened.
struct SessionOpener {
  consensus::NodeId node{};
  std::uint64_t epoch = 0;
  std::uint64_t sequence = 0;
  bool operator==(const SessionOpener&) const = default;
};

/// Where it is kept what a command was answered.
struct AnswerPlace {
  WindowEntry* entry = nullptr;
  std::uint16_t reply_bytes = 0;  // longest reply that is kept
};

/// One core owns it. Others may record() meanwhile what it has let through.
class SessionTable {
 public:
  static constexpr std::uint32_t kSlotBits = 20;
  static constexpr std::uint32_t kSessionSlotsMax = 1u << kSlotBits;

  enum class Admission : std::uint8_t {
    kExecute,        // new: execute it, then record()
    kRepeat,         // executed before: `status` and `reply` are its answer
    kNoSuchSession,  // never opened, closed or expired
    kStale,          // below the session's floor: never executed from now on
    kBeyondWindow,   // its client has more commands outstanding than it asked for
    kTooEarly,       // its session is ordered, and an earlier command is still to come
    kInProgress,     // its place is held by a command that was admitted but not recorded yet
    kPutOff,         // the same one was admitted, and is to be executed later
  };
  struct Admitted {
    Admission admission{};
    CommandStatus status{};
    std::span<const std::byte> reply;
    SessionRecord* session = nullptr;  // kExecute: whose it is,
    WindowEntry* entry = nullptr;      // and where it lies there
    AnswerPlace place;                 // kExecute: for record()
    std::uint8_t partitions = 0;       // see WindowEntry
  };

  explicit SessionTable(const SessionTableOptions& options);
  const SessionTableOptions& options() const { return options_; }

  /// Starts loading what admit() will read. Three rounds over a batch, each depending on the last.
  void prefetch_place(std::uint64_t session) const {
    __builtin_prefetch(&records_[slot_of(session)]);
  }
  void prefetch_session(std::uint64_t session) const {
    __builtin_prefetch(records_[slot_of(session)]);
  }
  void prefetch_entry(std::uint64_t session, std::uint64_t sequence) const {
    SessionRecord* record = find(session);
    if (record == nullptr) return;
    // Entries lie at any multiple of 8: its state and a short reply may be in the next line.
    const WindowEntry* const entry = &entry_of(*record, sequence);
    __builtin_prefetch(entry, 1);
    __builtin_prefetch(entry + 1, 1);
  }

  /// Decides about one command, in delivery order. Raises the session's floor first. `instance`: of
  /// its activity; 0: it does not count as one.
  Admitted admit(const CommandHeader& command, consensus::Instance instance = {}) {
    return admit(command.session, command.sequence, command.acked_distance, instance);
  }
  Admitted admit(std::uint64_t session, std::uint64_t sequence, std::uint16_t acked_distance,
                 consensus::Instance instance = {});

  /// Whether admit() would let it through.
  bool admits(const CommandHeader& command) const;

  /// Keeps the outcome of a command that admit() let through. `recorder`: who calls, below what
  /// set_recorders() said; all may at a time.
  void record(const AnswerPlace& place, std::uint64_t session, CommandStatus status,
              std::span<const std::byte> reply, std::uint32_t recorder = 0);
  /// The same by who owns the table, with the instance of the session's activity.
  void record(const Admitted& admitted, CommandStatus status, std::span<const std::byte> reply,
              consensus::Instance instance) {
    record(admitted.place, admitted.session->id, status, reply);
    keep_alive(admitted.session->id, instance);
  }
  /// The command that was just admitted is to be executed later.
  void put_off(const AnswerPlace& place) {
    place.entry->state = static_cast<std::uint8_t>(EntryState::kPutOff);
  }
  /// Where the answer of such a one is to be kept. None: nobody can ask for it any more.
  AnswerPlace place_of(const CommandHeader& command) const;
  /// The command that was just admitted was executed before: keeps what `later` has of it, a table
  /// with the same sessions that has got further. If it has nothing, nobody will ask.
  Admitted record_as(const CommandHeader& command, const AnswerPlace& place,
                     const SessionTable& later);
  /// Of commands that were put off, keeps the answers that a segment of a peer's table has.
  Status take_answers(std::span<const std::byte> segment);

  /// While nothing is executed.
  void set_recorders(std::uint32_t count) { recorded_.resize(count); }

  /// Whether a read sees what its session wrote before it: a value that was lost with its
  /// coordinator may still be to come.
  bool in_order(const CommandHeader& read) const {
    if ((read.acked_distance & kNoWriteAwaited) != 0) return true;
    const SessionRecord* record = find(read.session);
    return record == nullptr || record->next == 0 || record->next >= read.sequence ||
           DEFECT(kCommandOvertakes);
  }

  /// Whether admit() would say kTooEarly.
  bool awaits_earlier(const CommandHeader& write) const {
    const SessionRecord* record = find(write.session);
    return record != nullptr && record->next != 0 && write.sequence > record->next;
  }

  /// What is known of a command without changing anything: kRepeat, or kNoSuchSession for anything
  /// that was not executed here.
  Admitted look_up(std::uint64_t session, std::uint64_t sequence) const;

  /// kOk with the id; kRefused when window or reply length are not possible; kSessionsFull.
  CommandStatus open(const SessionOpener& opener, std::uint32_t window, std::uint32_t reply_bytes,
                     consensus::Instance instance, std::uint64_t& id, bool ordered = false);
  /// The session that the request opened, or 0.
  std::uint64_t opened_by(const SessionOpener& opener) const;
  bool close(std::uint64_t session);
  /// Closes the session if its last activity still is what the proposer saw.
  bool expire(std::uint64_t session, consensus::Instance last_activity);
  bool keep_alive(std::uint64_t session, consensus::Instance instance);
  /// Raises the floor of the command's session as admit() does, and no more.
  void acknowledge(const CommandHeader& command);

  /// Keeps a piece of the body of a command that admit() has not let through yet.
  CommandStatus add_piece(const CommandHeader& command, const PieceHead& head,
                          std::span<const std::byte> piece, consensus::Instance instance);
  /// Bodies that were gathered. They go when their session does, or its floor passes them.
  LongCommands& long_commands() { return long_commands_; }

  /// Of which partitions the replica's state is: all, until narrow() says otherwise.
  using Held = consensus::PartitionBoard::Held;
  Held held() const { return held_in(store_.bytes(root_)); }
  /// The same, as far as a segment of any table tells.
  static Held held_in(std::span<const std::byte> segment);
  /// What was answered until now stays an answer for `before`. While nothing is executed.
  void narrow(consensus::PartitionMask before, const Held& held);

  /// The services' memory limits, which are stored here because every copy of the state begins
  /// with this table. `entries` are at most kLimitEntriesMax, and lie elsewhere.
  std::span<const LimitEntry> limits() const;
  void set_limits(std::span<const LimitEntry> entries);

  /// As if nothing had ever been opened.
  void reset();

  /// Ends a value: brings the hashes of the sessions it touched up to date.
  void end_batch();

  bool in_use(std::uint64_t session) const { return find(session) != nullptr; }
  std::uint32_t count() const { return count_; }
  std::uint32_t slots() const { return static_cast<std::uint32_t>(records_.size()); }
  /// The session in a place, or null; to look for idle ones.
  const SessionRecord* in_slot(std::uint32_t slot) const { return records_[slot]; }

  /// As Service's members of these names.
  SegmentStore& segments() { return store_; }
  /// Installing takes turns: first this, then each segment, then all.
  void before_segments_installed();
  Status on_segment_installed(SegmentId segment);
  Status on_segments_installed();
  static constexpr std::uint32_t key_classes() { return kLongCommandClass + 1; }
  void hashes(std::span<ContentHash> per_class) const;
  void recompute_hashes(std::span<ContentHash> per_class) const;
  std::optional<ContentHash> recompute_hash(std::uint32_t key_class) const;

 private:
  static std::uint32_t slot_of(std::uint64_t session, std::uint32_t slots) {
    const std::uint32_t slot = session & (kSessionSlotsMax - 1);
    return slot < slots ? slot : 0;
  }
  std::uint32_t slot_of(std::uint64_t session) const { return slot_of(session, slots()); }
  static std::uint32_t class_of(std::uint64_t session) { return session & (kSessionClasses - 1); }

  SessionRecord* find(std::uint64_t session) const {
    SessionRecord* record = records_[slot_of(session)];
    return record != nullptr && record->id == session ? record : nullptr;
  }
  static WindowEntry& entry_of(SessionRecord& record, std::uint64_t sequence) {
    const std::uint64_t index = sequence & (record.window - 1u);
    return *reinterpret_cast<WindowEntry*>(reinterpret_cast<std::byte*>(&record + 1) +
                                           index * record.entry_bytes);
  }
  static std::span<const std::byte> reply_of(const WindowEntry& entry) {
    return {reinterpret_cast<const std::byte*>(&entry + 1), entry.bytes};
  }
  static Admitted answer(const WindowEntry& entry);
  static std::uint64_t hash_entry(std::uint64_t session, const WindowEntry& entry,
                                  EntryState state);
  static std::uint64_t hash_entry(std::uint64_t session, const WindowEntry& entry) {
    return hash_entry(session, entry, static_cast<EntryState>(entry.state));
  }
  /// Acquire: pairs with record(). Until then the entry belongs to who executes the command.
  static EntryState state_of(WindowEntry& entry) {
    return EntryState{std::atomic_ref(entry.state).load(std::memory_order_acquire)};
  }
  static std::uint64_t hash_record(const SessionRecord& record);
  std::uint64_t hash_root() const;
  void touch(SessionRecord& record) {
    const std::uint32_t slot = slot_of(record.id);
    if (touched_[slot] != 0) return;
    touched_[slot] = 1;
    touched_list_.push_back(slot);
  }
  void raise_floor(SessionRecord& record, std::uint64_t sequence, std::uint16_t acked_distance) {
    const std::uint64_t acked_below =
        sequence - (acked_distance < sequence ? acked_distance : sequence);
    if (acked_below <= record.floor) return;
    record.floor = acked_below;
    if (record.next != 0 && record.next < acked_below) record.next = acked_below;
    touch(record);
  }
  void remove(SessionRecord& record);
  void hash_away(const SessionRecord& record);

  std::uint32_t take_slot();
  SessionRecord* allocate(std::uint32_t key_class, std::uint32_t bytes);
  void free(SessionRecord& record);
  SegmentId segment_of(const SessionRecord& record) const;
  SessionSegmentHeader& head_of(SegmentId segment);
  bool has_room(SegmentId segment);
  std::uint32_t& open_segment(std::uint32_t key_class, std::uint32_t record_bytes) {
    return open_segments_[key_class * kRecordSizes + record_size(record_bytes).index];
  }

  std::size_t opener_home(const SessionOpener& opener) const;
  static SessionOpener opener_of(const SessionRecord& record);
  void index_opener(const SessionRecord& record);
  void forget_opener(const SessionRecord& record);

  void reset_index();
  Status adopt_root(SegmentId segment);
  bool adopt_record(SegmentId segment, SessionRecord& record);
  SessionRoot& root() { return *reinterpret_cast<SessionRoot*>(store_.at(root_) + 64); }
  const SessionRoot& root() const {
    return *reinterpret_cast<const SessionRoot*>(store_.at(root_) + 64);
  }

  const SessionTableOptions options_;
  SegmentStore store_;
  LongCommands long_commands_;
  SegmentId root_{};
  bool have_root_ = false;
  // Beside the segments, rebuilt from them when they are installed.
  std::vector<SessionRecord*> records_;       // by slot
  std::vector<std::uint64_t> record_hashes_;  // by slot: as counted in class_hashes_
  std::vector<std::uint64_t> free_slots_;     // bit set: free
  std::uint32_t free_hint_ = 0;               // no free slot in words below
  std::uint32_t count_ = 0;
  std::vector<std::uint32_t> openers_;  // open addressing: slot + 1
  std::vector<ContentHash> class_hashes_;
  // To be added to these, by recorder: of the answers that each has kept.
  struct alignas(64) Recorded {
    std::array<ContentHash, kSessionClasses> hashes{};
  };
  std::vector<Recorded> recorded_{1};
  // By key class and record size: the one segment with room, if there is one. All others of a kind
  // are full, so that their number, and with it when there is no room for a session, follows from
  // which sessions there are, as it must on every replica.
  std::vector<std::uint32_t> open_segments_;
  // Sessions whose record changed since end_batch().
  std::vector<std::uint8_t> touched_;
  std::vector<std::uint32_t> touched_list_;
};

/// Folds two words into one; both count fully.
inline std::uint64_t mix(std::uint64_t a, std::uint64_t b) {
  const Uint128 product =
      static_cast<Uint128>(a ^ 0x9e3779b97f4a7c15ull) * (b ^ 0xd1b54a32d192ed03ull);
  return static_cast<std::uint64_t>(product) ^ static_cast<std::uint64_t>(product >> 64);
}

inline std::uint64_t SessionTable::hash_entry(std::uint64_t session, const WindowEntry& entry,
                                              EntryState state) {
  const auto reply = reply_of(entry);
  std::uint64_t content = 0;
  if (reply.size() <= 8) {
    std::memcpy(&content, reply.data(), 8 * (reply.size() != 0));  // padded with zeros
  } else {
    content = dataplane::hash_bytes(reply);
  }
  const std::uint64_t shape = (std::uint64_t{entry.partitions()} << 32) |
                              (std::uint64_t{entry.status} << 24) |
                              (static_cast<std::uint64_t>(state) << 16) | entry.bytes;
  return mix(mix(session, entry.sequence), mix(shape, content));
}

inline SessionTable::Admitted SessionTable::answer(const WindowEntry& entry) {
  Admitted result;
  result.admission = Admission::kRepeat;
  const bool kept = static_cast<EntryState>(entry.state) == EntryState::kKept;
  result.status = kept ? static_cast<CommandStatus>(entry.status) : CommandStatus::kReplyDropped;
  result.partitions = entry.partitions();
  if (kept) result.reply = reply_of(entry);
  return result;
}

inline SessionTable::Admitted SessionTable::admit(std::uint64_t session, std::uint64_t sequence,
                                                  std::uint16_t acked_distance,
                                                  consensus::Instance instance) {
  Admitted result;
  SessionRecord* record = find(session);
  if (record == nullptr) {
    result.admission = Admission::kNoSuchSession;
    return result;
  }
  raise_floor(*record, sequence, acked_distance);
  const bool stale = sequence < record->floor;
  if (stale && !DEFECT(kStaleExecuted)) {
    result.admission = Admission::kStale;
    return result;
  }
  if (!stale && sequence - record->floor >= record->window) {
    result.admission = Admission::kBeyondWindow;
    return result;
  }
  WindowEntry& entry = entry_of(*record, sequence);
  const EntryState state = state_of(entry);
  if (state == EntryState::kPending) {
    result.admission = Admission::kInProgress;
    return result;
  }
  if (entry.sequence == sequence && !DEFECT(kDuplicateExecuted)) {
    if (state == EntryState::kPutOff) {
      result.admission = Admission::kPutOff;
      return result;
    }
    return answer(DEFECT(kCachedReplyOfNeighbour) ? entry_of(*record, sequence + 1) : entry);
  }
  if (record->next != 0) {
    if (sequence > record->next && !DEFECT(kCommandOvertakes)) {
      result.admission = Admission::kTooEarly;
      return result;
    }
    record->next = sequence + 1;
  }
  if (answered(state)) class_hashes_[class_of(session)].remove(entry.hash);
  entry.sequence = sequence;
  entry.state = static_cast<std::uint8_t>(EntryState::kPending);
  if (instance != consensus::Instance{}) record->last_activity = raw(instance);
  touch(*record);
  result.admission = Admission::kExecute;
  result.session = record;
  result.entry = &entry;
  result.place = {&entry, record->reply_bytes};
  return result;
}

inline void SessionTable::record(const AnswerPlace& place, std::uint64_t session,
                                 CommandStatus status, std::span<const std::byte> reply,
                                 std::uint32_t recorder) {
  WindowEntry& entry = *place.entry;
  const bool kept = reply.size() <= place.reply_bytes;
  entry.status = static_cast<std::uint8_t>(status);
  entry.set_partitions(0);
  entry.bytes = static_cast<std::uint16_t>(kept ? reply.size() : 0);
  if (kept && !reply.empty()) {
    auto* bytes = reinterpret_cast<std::byte*>(&entry + 1);
    // The last word first: its padding must be zero whatever was there.
    std::memset(bytes + padded(entry.bytes) - 8, 0, 8);
    std::memcpy(bytes, reply.data(), reply.size());
  }
  const EntryState state = kept ? EntryState::kKept : EntryState::kDropped;
  entry.hash = hash_entry(session, entry, state);
  recorded_[recorder].hashes[class_of(session)].add(entry.hash);
  // Pairs with state_of().
  std::atomic_ref(entry.state).store(static_cast<std::uint8_t>(state), std::memory_order_release);
}

}  // namespace annulus::statemachine
