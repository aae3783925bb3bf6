// Executes the bodies of Redis commands (body.h) for one owner: it checks their keys and the memory
// limit, calls their function in the command table, and keeps the journal of what they changed.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>

#include "services/kv/changes/read_keys.h"
#include "services/kv/kv_journal.h"
#include "services/kv/undo/savepoint.h"
#include "services/lua/lazy_interpreter.h"
#include "services/lua/script_copies.h"
#include "services/native/operation.h"
#include "services/redis/acl/refusal.h"
#include "services/redis/body.h"
#include "services/redis/call.h"
#include "services/redis/combinations/combination_sampler.h"
#include "services/redis/group_border.h"
#include "services/redis/keyspace.h"
#include "services/redis/native_runner.h"
#include "services/redis/script_guess.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine::kv::redis {

class Snapshots;

class Executor {
 public:
  Executor(native::Context& context, UndoLog& undo, lua::ScriptCopies& script_copies,
           CombinationSampler& combinations, Snapshots& snapshots)
      : table_(context.table),
        owner_(context.owner),
        uses_(context.uses),
        keys_(table_, owner_),
        native_(context),
        savepoint_(owner_, undo),
        script_copies_(script_copies),
        combinations_(combinations),
        snapshots_(snapshots) {}

  /// `probe` is null, or locates the key of a command that has_one_key() in a held class. `held`
  /// are the classes of this replica. The owner's weight stays within `weight_max`, or within its
  /// headroom for commands that may use that.
  void execute(const ParsedBody& parsed, const KvTable::Probe* probe, const KeyClasses& held,
               std::int64_t weight_max, Replies& replies);
  /// What the last command changed, if its route spans several classes.
  const KvJournal& journal() const { return journal_; }

  /// Executes a command within the one that is being executed, as scripts do. It
  /// runs_on_replicas(), and its number of arguments fits its arity. If it names a key that the
  /// outer command may not touch, or does not fit into that one's growth, the reply is an error.
  Call::Outcome execute_nested(const CommandInfo& command, Arguments arguments, Output& reply);
  /// Takes a call that cannot reach `wanted`. If a script has made it, and the reason is the border
  /// of this group, it gets the error that ends the script. Otherwise this returns false.
  bool refuse_at_border(Call& call, std::string_view wanted, std::string_view remedy = kTagRemedy);
  ScriptGuess& guess() { return guess_; }
  /// Whether the command has met the bounds of a guess or of a load, and has to end at once.
  bool has_escaped() { return guess_.has_escaped() || keys_.load_bounds().has_stopped(); }
  /// The shared copies may be changed only while no other owner executes anything. That is not
  /// certain for a script without a guess or a limit, such as a read in the mode `graph`.
  lua::ScriptCopies& script_copies() {
    return guess_.is_active() || weight_max_ != KvTable::kNoLimit ? script_copies_ : own_copies_;
  }
  UseRecorder& uses() { return uses_; }
  CombinationSampler& combinations() { return combinations_; }
  Snapshots& snapshots() { return snapshots_; }
  Savepoint& savepoint() { return savepoint_; }

  /// See ParsedBody::permissions().
  std::optional<std::string_view> permissions() const { return outer_->permissions(); }
  /// Reports the first such refusal of a script to its sender.
  void note_refusal(const acl::Refusal& refusal) {
    if (refusal_note_.empty()) refusal_note_ = acl::encode_note(refusal);
  }

  /// The command has met a limit that its status will not show. An atomic group needs to know.
  enum class Shortage : std::uint8_t { kNone, kOtherLimit, kMemory };
  void note_shortage(Shortage shortage) { shortage_ = std::max(shortage_, shortage); }

  lua::Interpreter& interpreter() { return interpreter_.get(rules()); }

  // These are for Call.
  Keyspace& keys() { return keys_; }
  /// The rules at the instance of the command that is being executed.
  Rules rules() const { return keys_.rules(); }
  /// The classes of this replica. Only commands without has_one_key() may ask.
  const KeyClasses& held() const { return held_; }
  bool has_waited() const { return (outer_->head().flags & kHasWaited) != 0; }
  bool has_room(const CommandInfo& command, std::uint64_t bytes);
  bool has_outputs() const { return outer_->has_outputs(); }
  /// A message that is an output takes memory only later, but counts as the command's growth.
  void charge_message(std::uint32_t bytes) { message_bytes_ += bytes; }
  std::uint64_t next_random();
  /// Returns the memory limit if a client has sent this translated command itself. It is then
  /// refused exactly when its native request would be, whereas a script's command reserves room.
  std::optional<std::int64_t> native_limit(const Call& call) const;

 private:
  bool begin(const ParsedBody& parsed, const KeyClasses& held);
  void run_on_partial_state(Call& call, std::uint32_t growth);
  bool refuses_search(Call& call);
  bool accepts_keys(Call& call);
  bool accepts_long_keys(Call& call);
  void run(Call& call, std::uint32_t growth);
  void call_function(Call& call);
  void call_and_notify(Call& call);
  void note_reads(const CommandInfo& command, Arguments arguments);
  void reclaim_what_was_added();
  void report_shortage(const Output& reply, std::size_t note_bytes);

  KvTable& table_;
  KvTable::Owner& owner_;
  UseRecorder& uses_;
  Keyspace keys_;
  NativeRunner native_;
  KvJournal journal_;
  Savepoint savepoint_;
  lua::ScriptCopies& script_copies_;
  CombinationSampler& combinations_;
  Snapshots& snapshots_;
  lua::ScriptCopies own_copies_{table_.directory()};
  ScriptGuess guess_;
  lua::LazyInterpreter interpreter_;
  const ParsedBody* outer_ = nullptr;
  KeyClasses held_;
  bool owns_partition_ = false;  // The outer command may touch any key.
  bool is_collecting_events_ = false;
  Shortage shortage_ = Shortage::kNone;
  std::string refusal_note_;
  std::optional<ReadKeys> reads_;  // of a script with kListsReads
  std::int64_t weight_max_ = 0;
  std::int64_t declared_weight_max_ = 0;  // by the growth in the command's route
  std::int64_t occupied_before_ = 0;      // by the owner, when the outer command began
  std::int64_t message_bytes_ = 0;
  std::uint64_t random_ = 0;
};

}  // namespace annulus::statemachine::kv::redis
