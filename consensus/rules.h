// What each feature level has changed. Stored data consists of commands, and each is replayed under
// the rules of the level at which it was ordered, so a rule never changes and never goes. Code asks
// for a rule by its name, and only this file knows the numbers. versions.h says how a level rises.
#pragma once

#include <cstdint>

namespace annulus::consensus {

/// The initial members have this level, which the first value of a new cluster raises.
constexpr std::uint16_t kOldestLevel = 1;
/// A cluster with older data raises itself to this level before it takes clients' commands.
constexpr std::uint16_t kOldestServedLevel = 7;
constexpr std::uint16_t kNewestLevel = 8;

/// This is one class because it tells the whole history in one place.
struct Rules {
  std::uint16_t level = kNewestLevel;

  // Level 2, of release 0.3.
  /// Replicas execute Redis commands, and send hints.
  constexpr bool has_redis_commands() const { return level >= 2; }
  /// There are several key spaces. Otherwise a key that looks marked is like any other.
  constexpr bool has_databases() const { return level >= 2; }
  /// Values, bodies and replies may exceed their limits of level 1.
  constexpr bool has_large_values() const { return level >= 2; }

  // Level 3, of release 0.4.
  /// Scripts pay for what the work meter counts, and one that does not finish leaves no change.
  constexpr bool scripts_are_metered() const { return level >= 3; }
  /// The texts that EVAL stores are evicted.
  constexpr bool evicts_script_texts() const { return level >= 3; }
  /// There are users and keyspace notifications.
  constexpr bool has_settings() const { return level >= 3; }
  /// The commands that work off a backlog or renew a lock may use the headroom of a full store.
  constexpr bool consumers_use_headroom() const { return level >= 3; }
  /// A small hash keeps its fields in the order of their insertion.
  constexpr bool keeps_field_order() const { return level >= 3; }
  /// The run of a leaf may begin anywhere in it.
  constexpr bool slides_runs() const { return level >= 3; }
  /// A flush marks the entries of a class, and later commands free them.
  constexpr bool flushes_lazily() const { return level >= 3; }
  /// A heavy collection changes its key as a whole, and not item by item.
  constexpr bool moves_whole_trees() const { return level >= 3; }
  constexpr bool accepts_valkey_payloads() const { return level >= 3; }
  /// A hub takes long messages, and reports its backlog and the channels of dropped messages.
  constexpr bool accounts_for_messages() const { return level >= 3; }
  /// The index of a sorted set loses no entry when two members have the same hash.
  constexpr bool has_exact_score_index() const { return level >= 3; }
  /// A transaction whose replies are too large leaves no change.
  constexpr bool undoes_oversized_transactions() const { return level >= 3; }

  // Level 4, of release 0.5.
  /// There are the commands and options that are newer than Redis 7.0, and fields can expire.
  constexpr bool has_redis_7_2() const { return level >= 4; }
  /// Keyspace events are outputs, and ticks remove expired keys by sweep_backlog().
  constexpr bool has_outputs() const { return level >= 4; }
  constexpr bool evicts_keys() const { return level >= 4; }
  /// Replicas can log which keys change, for clients that cache them.
  constexpr bool logs_changes() const { return level >= 4; }
  /// There are the flags kByValue, kIfEqual and kStrictPattern.
  constexpr bool compares_values() const { return level >= 4; }
  /// A journal can describe the move of a collection within one class.
  constexpr bool journals_renames() const { return level >= 4; }

  // Level 5, of release 0.6.
  /// A cluster that was founded with one partition can be split, it can have tag rules, and a
  /// command may use all the partitions of one group.
  constexpr bool can_grow() const { return level >= 5; }
  constexpr bool has_founding_id() const { return level >= 5; }
  constexpr bool has_provisional_time() const { return level >= 5; }
  /// A write leaves a moderate overdraft to the proxies, and replicas exchange their records of
  /// use.
  constexpr bool tolerates_overdraft() const { return level >= 5; }
  /// A script that meets the border of its group is undone. Otherwise it gets an ordinary error.
  constexpr bool rolls_back_at_borders() const { return level >= 5; }
  constexpr bool has_redis_7_4() const { return level >= 5; }
  /// An entry that is removed unread leaves the lag of a consumer group.
  constexpr bool has_exact_stream_lag() const { return level >= 5; }
  /// A command that throws is answered kFailed instead of kRefused.
  constexpr bool reports_failed_commands() const { return level >= 5; }

  // Level 6, of release 0.7.
  /// The timers and the call of an entity's command share its allowance of memory.
  constexpr bool shares_timer_allowance() const { return level >= 6; }
  /// New maps of entities are listed, and entities can be deleted.
  constexpr bool catalogs_maps() const { return level >= 6; }
  /// The flags of timer_flags.h are obeyed, and a tick without one is refused.
  constexpr bool has_timer_flags() const { return level >= 6; }
  /// Scripts pay in full for the part of a long value that a write keeps.
  constexpr bool prices_kept_values() const { return level >= 6; }
  /// A proxy can store the text of a script in every group.
  constexpr bool stores_script_texts() const { return level >= 6; }
  /// The padding of a number is saved as zeros.
  constexpr bool zeroes_padding() const { return level >= 6; }
  /// Cuts are also made while a state is being loaded.
  constexpr bool cuts_while_loading() const { return level >= 6; }
  /// The dependency log marks ticks, and the writes that depend on the clock.
  constexpr bool marks_ticks() const { return level >= 6; }

  // Level 7, of release 0.8.
  /// The cluster takes clients' commands. Lower levels are only replayed.
  constexpr bool is_served() const { return level >= kOldestServedLevel; }
  /// Commands may have a grant, and replicas take a SettingsPage.
  constexpr bool enforces_settings() const { return level >= 7; }
  /// The id of a session depends on the random epoch of its client.
  constexpr bool has_unique_sessions() const { return level >= 7; }
  /// A repair can step the time of an entity service back.
  constexpr bool repairs_clock() const { return level >= 7; }
  /// A write never gets kTryAgain because of timers.
  constexpr bool has_timer_debt() const { return level >= 7; }
  /// A scan starts again if keys have changed their classes meanwhile.
  constexpr bool versions_cursors() const { return level >= 7; }
  /// Ticks remove expired keys in the order of their times, by sweep_earliest().
  constexpr bool sweeps_earliest_first() const { return level >= 7; }
  /// A pattern has a greatest length and is matched in linear time, and a command is refused if it
  /// would read the same keys too often.
  constexpr bool bounds_commands() const { return level >= 7; }
  /// The parts of an atomic group share one budget.
  constexpr bool bounds_atomic_groups() const { return level >= 7; }
  /// Acceptors may differ in the `memory_mb` of any service whose results do not depend on it.
  constexpr bool lets_memory_differ() const { return level >= 7; }
  /// Whole values are copied, moved and built in bulk. The state is the same as item by item, but
  /// scripts pay less, journals differ, and DUMP writes a sorted set in the order of its scores.
  constexpr bool changes_in_bulk() const { return level >= 7; }
  /// Sessions can have names, and the state knows the founding in which their holders are valid.
  constexpr bool has_named_sessions() const { return level >= 7; }
  /// An entity's command can be refused and keep its changes.
  constexpr bool keeps_refused_changes() const { return level >= 7; }
  /// An entity keeps its events until its consumers have acknowledged them.
  constexpr bool has_event_consumers() const { return level >= 7; }

  // Level 8, of release 0.9.
  /// An atomic group is undone whole if any part lacks memory or budget, also after a flush.
  constexpr bool undoes_failed_groups() const { return level >= 8; }
  /// A write to several groups of replicas is admitted by a credit that they all replicate.
  constexpr bool has_shared_credit() const { return level >= 8; }
  /// A named session stops at a write that lacks memory, which does not count as executed.
  constexpr bool stops_names_when_full() const { return level >= 8; }
  /// A proxy can put an undelivered element back into a full store, with its key's TTL.
  constexpr bool returns_elements() const { return level >= 8; }
  /// A consumer of events has an epoch, and its earlier holders are refused.
  constexpr bool fences_consumers() const { return level >= 8; }
  /// A timer that fails is kept and tried again, and no write passes any other due timer.
  constexpr bool parks_timers() const { return level >= 8; }
  /// A key that expires counts its entry in the index of expiry times toward the memory limit.
  constexpr bool weighs_expiry_index() const { return level >= 8; }

  bool operator==(const Rules&) const = default;
};

/// Returns the level that has introduced a rule.
constexpr std::uint16_t first_level_with(bool (Rules::*rule)() const) {
  Rules rules{kOldestLevel};
  while (!(rules.*rule)()) ++rules.level;
  return rules.level;
}

}  // namespace annulus::consensus
