// Exactly-once execution: which sessions are open, and which of their commands have been executed.
// It is replicated state, and changes only by ordered commands (protocol.md T9). The answers are in
// the key classes (answer_cache.h). The sequencer's core owns it.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string_view>
#include <vector>

#include "consensus/types.h"
#include "consensus/versions.h"
#include "statemachine/batch/batch_index.h"
#include "statemachine/segment.h"
#include "statemachine/sessions/long_commands.h"
#include "statemachine/sessions/session_floors.h"
#include "statemachine/sessions/session_id.h"
#include "statemachine/sessions/session_memory.h"
#include "statemachine/sessions/session_names.h"

namespace annulus::statemachine {

/// Copies of the state hold it as it is.
struct SessionRecord {
  u64le id;  // 0 in a free slot
  // The request that opened the session. A repetition of it gets the same id.
  u64le opener_epoch;
  u64le opener_sequence;
  u32le opener_node;
  u32le window;
  u64le floor;          // Commands below it were answered or given up, and are refused.
  u64le last_activity;  // an instance
  u32le speculated;     // writes from `next` on that are being executed but are not decided
  u16le reply_bytes;
  u16le name;  // its place among the SessionNames, or 0
  u64le next;  // the only new write that may be executed; 0 if they may come in any order

  /// A named session skips no write. Once its client has given one up, it executes no more.
  bool is_stopped() const { return next < floor && name != 0; }
};
static_assert(sizeof(SessionRecord) == 64);

inline SessionOpener opener_of(const SessionRecord& record) {
  return {consensus::NodeId{record.opener_node.get()}, record.opener_epoch, record.opener_sequence};
}

enum class Admission : std::uint8_t {
  kExecute,        // it is new
  kRepeat,         // it was executed before
  kNoSuchSession,  // never opened, closed, expired or stopped
  kStale,          // below the session's floor
  kBeyondWindow,   // its client has more commands outstanding than it asked for
  kTooEarly,       // an earlier command of its session is still to come
};

/// A parameter named `activity` is the instance at which the session showed that its client is
/// alive, or 0 if the command does not count as such a sign. This is one class because every method
/// changes or copies the same records, and a copy must see each change.
class SessionDirectory {
 public:
  /// The key class in the headers of the long commands' segments.
  static constexpr std::uint32_t kLongCommandClass = 17;
  /// A session's id and a sequence number in it.
  using CommandName = std::pair<std::uint64_t, std::uint64_t>;

  explicit SessionDirectory(const SessionOptions& options);
  const SessionOptions& options() const { return options_; }
  const SessionFloors& floors() const { return floors_; }

  /// Whether every write of the runs is new and in order, after all that is speculated.
  bool accepts(std::span<const SessionRun> runs) const;
  /// Admits runs that accepts() has passed.
  void admit(std::span<const SessionRun> runs, consensus::Instance activity);
  /// Lets accepts() pass what follows these accepted runs. That lasts until they are admitted, or
  /// until their sessions' speculation is cancelled.
  void speculate(std::span<const SessionRun> runs);
  void cancel_speculation(std::span<const SessionRun> runs);

  /// Judges one write, after raising its session's floor. The write does not count yet.
  Admission judge(const CommandHeader& write);
  /// Judges one write, and counts it as executed if the result is kExecute.
  Admission admit(const CommandHeader& write, consensus::Instance activity);
  /// Whether the write was executed, and its client may still want the answer.
  bool was_executed(std::uint64_t session, std::uint64_t sequence) const;
  /// Whether all writes of its session below `sequence` have been admitted.
  bool has_reached(std::uint64_t session, std::uint64_t sequence) const;

  /// Returns kOk and sets `id`, or kRefused for an impossible size, or kSessionsFull.
  CommandStatus open(const SessionOpener& opener, const OpenSession& request,
                     consensus::Instance instance, std::uint64_t& id,
                     Rules rules = {consensus::kOldestLevel});
  /// The session that the request opened, or 0.
  std::uint64_t opened_by(const SessionOpener& opener) const;
  bool close(std::uint64_t session);
  /// Closes the session if its last activity is still the one that the proposer saw.
  bool expire(std::uint64_t session, consensus::Instance last_activity);
  /// Raises the floor as admit() does. Returns false if there is no such session.
  bool keep_alive(const CommandHeader& command, consensus::Instance instance);

  /// Opens a session for the name, and closes the one that had it. If that fails for another reason
  /// than those of open(), it returns a status of OpenNamedSession, with the name's holder in `id`.
  CommandStatus open_named(const SessionOpener& opener, const OpenNamedSession& request,
                           std::string_view name, consensus::Instance instance, std::uint64_t& id,
                           Rules rules);
  /// The caller's number of the last write under the name of this session, or 0 without a name.
  std::uint64_t last_executed(std::uint64_t session) const;
  /// These two execute a command that its session has just admitted. They return false if the
  /// session has no name.
  bool number_writes(std::uint64_t session, std::uint64_t first);
  bool close_name(std::uint64_t session);
  /// Describes the session's new writes from the sequence `first` on, unless it has no name.
  std::optional<NamedRun> named_run(std::uint64_t session, std::uint64_t first) const;
  /// The admitted write `sequence` of the run was refused for lack of memory. It does not count,
  /// and the session admits no new write. The answers of its earlier writes can still be repeated.
  void stop_name(const NamedRun& run, std::uint64_t sequence);
  /// Whether stop_name() has stopped the session.
  bool has_met_limit(std::uint64_t session) const;
  /// Ends the holders of all names if the cluster has been founded anew, as by a restore.
  void follow_founding(std::uint64_t founding);

  /// Keeps a piece of a write that has not been admitted yet.
  CommandStatus add_piece(const CommandHeader& write, const PieceHead& head,
                          std::span<const std::byte> piece, consensus::Instance activity);
  LongCommands& long_commands() { return long_commands_; }
  const LongCommands& long_commands() const { return long_commands_; }
  /// Drops the pieces of commands that floors have passed. Call it after each batch.
  void end_batch() {
    if (!floors_raised_.empty()) drop_stale_pieces();
  }

  /// Adds what the directory of other partitions has admitted up to the same instance. The two have
  /// the same sessions, because these are opened and closed in all partitions.
  void absorb(const SessionDirectory& other);

  const SessionRecord* find(std::uint64_t session) const {
    const std::uint32_t slot = session_slot(session);
    const bool found = slot < records_.size() && records_[slot].id == session && session != 0;
    return found ? &records_[slot] : nullptr;
  }
  /// By slot, up to the highest one that was ever in use.
  std::span<const SessionRecord> records() const { return records_; }
  std::uint32_t count() const { return static_cast<std::uint32_t>(openers_.size()); }

  /// Begins a copy of the records as they are now, which next_frozen() gives one by one while they
  /// go on changing. The previous copy must have been read to its end.
  void freeze();
  /// Returns false at the end. A free slot gives a record whose id is 0.
  bool next_frozen(SessionRecord& record);

  /// The rest of its state, for copies. To load one, call clear(), restore the memory's segments,
  /// and then the names, and call the restore methods in their order. They return false for bad
  /// input.
  std::uint64_t ever_opened() const { return ever_opened_; }
  const std::set<CommandName>& executed_unordered() const { return executed_unordered_; }
  SessionMemory& memory() { return memory_; }
  SessionNames& names() { return names_; }
  SegmentStore& piece_segments() { return piece_segments_; }
  void clear(std::uint64_t ever_opened = 0);
  bool restore(const SessionRecord& record);
  bool restore_executed(const CommandName& write);
  bool restore_pieces(std::span<const std::byte> segment);

 private:
  SessionRecord* find_mutable(std::uint64_t session) {
    return find(session) == nullptr ? nullptr : &to_change(session_slot(session));
  }
  SessionRecord& to_change(std::uint32_t slot) {
    if (slot < frozen_end_ && slot >= frozen_next_) [[unlikely]] {
      frozen_.try_emplace(slot, records_[slot]);
    }
    return records_[slot];
  }
  bool has_met_limit(const SessionRecord& record) const {
    return record.name != 0 &&
           names_.records()[record.name - 1U].first_sequence == NameRecord::kNoSequence;
  }
  void raise_floor(SessionRecord& record, std::uint64_t floor);
  void drop_stale_pieces();
  void insert(const SessionRecord& record);

  const SessionOptions options_;
  SessionFloors floors_;
  SessionMemory memory_;
  SessionNames names_;
  SegmentStore piece_segments_;
  LongCommands long_commands_;
  std::uint64_t ever_opened_ = 0;
  std::vector<SessionRecord> records_;
  std::set<std::uint32_t> free_slots_;  // below records_.size()
  std::map<SessionOpener, std::uint64_t> openers_;
  std::set<CommandName> executed_unordered_;  // at or above the floors
  std::vector<std::uint64_t> floors_raised_;  // sessions, while any long command has pieces
  // The slots that next_frozen() has yet to give, and what those that have changed held before.
  std::uint32_t frozen_next_ = 0;
  std::uint32_t frozen_end_ = 0;
  std::map<std::uint32_t, SessionRecord> frozen_;
};

}  // namespace annulus::statemachine
