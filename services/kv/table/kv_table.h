// All entries of the key-value service. Calls are by key hash, and the callers decide what a
// command does. The table writes and removes entries, and keeps its parts in step: KvIndex finds
// entries, KvClocks says which have expired, ExpiryIndex which will be next, and KvWatches counts
// their changes. The sweeps, kv_audit.h, kv_garbage.h, kv_scan.h and kv_rebuild.h work on a whole
// table.
//
// An entry holds only the end of a long value (kv_pieces.h), or the head of a large collection. An
// expired entry is absent for commands, but counts and weighs until it is overwritten or swept.
//
// Several workers may use the table at a time, each for key classes of its own: apart from rare
// changes of flags and totals, no cache line that one of them writes is touched by another.
#pragma once

#include <cstdint>
#include <limits>

#include "services/kv/changes/change_log.h"
#include "services/kv/collections/table_trees.h"
#include "services/kv/eviction/use_exchange.h"
#include "services/kv/kv_pieces.h"
#include "services/kv/kv_tag.h"
#include "services/kv/table/expiry_index.h"
#include "services/kv/table/kv_audit.h"
#include "services/kv/table/kv_clocks.h"
#include "services/kv/table/kv_index.h"
#include "services/kv/table/kv_watches.h"
#include "services/kv/table/removal_counts.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine::kv {

class KvJournal;
class Overdraft;
class UndoLog;

/// This is one class because every write must keep all of its parts in step. A third of its methods
/// only return those parts.
class KvTable {
 public:
  using Probe = KvIndex::Probe;
  static constexpr std::int64_t kNoLimit = std::numeric_limits<std::int64_t>::max();

  KvTable(std::uint8_t service, std::uint64_t limit_bytes)
      : limit_(static_cast<std::int64_t>(limit_bytes)), segments_(service, limit_bytes) {}

  static std::uint64_t hash_of(Bytes key) { return dataplane::hash_bytes(key); }
  /// The hash that decides a key's class and position.
  std::uint64_t place_hash(Bytes key) const { return placement_.hash_of(key); }
  /// Puts keys with the same tag into one class from now on. The table must be empty.
  void place_by_tag(bool is_partitioned = false) {
    placement_.by_tag = true;
    placement_.is_partitioned = is_partitioned;
  }
  /// The caller keeps the rules alive, and moves the keys. Null stands for no rules.
  void place_by_rules(const TagRules* rules, std::uint16_t version) {
    placement_.rules.store(rules);
    placement_.rules_version = version;
  }
  const KvPlacement& placement() const { return placement_; }

  /// What a worker keeps for itself beside its classes.
  struct Owner : KvIndex::Edits {
    /// By how much the entries weigh more since it began; below zero if it removed more than it
    /// added. The sum over all owners is the weight of the state.
    std::int64_t weight = 0;
    /// It counts the keys with an expiry time in the same way.
    std::int64_t expiring = 0;
    std::int64_t reported_weight = 0;  // see UseRecorder::follow_fill()
    /// The weight that its commands have turned into garbage, less what they have reclaimed.
    std::int64_t discarded = 0;
    std::int64_t freed_ahead = 0;        // flushed weight that later writes need not free
    std::uint32_t flush_cursor = 0;      // the class in which the freeing of that goes on
    std::int64_t weight_max = kNoLimit;  // store() lets counted_weight() grow no further
    Overdraft* overdraft = nullptr;      // If it is set, it may allow more than the limit.
    std::uint64_t refusals = 0;          // by store(), ever
    std::uint64_t item_accesses = 0;     // in collections and scans, for Level2CommandPrice
    KvJournal* journal = nullptr;        // If it is set, store() and remove() record what they do.
    UndoLog* undo = nullptr;             // If it is set, every change records its inverse.
    bool is_undoing = false;             // The undo log accounts for trees, so none is discarded.
    Rules rules{consensus::kOldestLevel};  // of the commands that are being executed
    std::int64_t keys = 0;                 // It counts single entries that were added or removed.
    HintSink* hints = nullptr;             // If it is set, it hears of changes; see kv_topics.h.
    OutputWriter* outputs = nullptr;       // See Replies::outputs().
    // The ChangeLog notes where a change comes from; see Replies::instance().
    std::uint64_t instance = 0;
    const CommandHeader* command = nullptr;
    const CommandHeader* group = nullptr;
    /// clear() adds to this, so that the replay of a backup also sees the flushes of scripts.
    SpaceMask cleared_spaces = 0;

    /// What the memory limit is compared with.
    std::int64_t counted_weight() const { return weight + index_weight_at(rules) * expiring; }
    /// Live and discarded weight together. Only its change during a command has a meaning.
    std::int64_t occupied() const { return weight + discarded; }
  };

  Probe locate(std::uint64_t hash) const { return index_.locate(hash); }
  /// Returns null if the key is absent or has expired. `probe` must not be stale.
  KvEntry* find(const Probe& probe, Bytes key) const {
    KvEntry* const entry = find_even_expired(probe, key);
    return entry == nullptr || clocks_.has_expired(*entry, class_of(probe.hash)) ? nullptr : entry;
  }
  KvEntry* find_even_expired(Probe probe, Bytes key) const {
    const KvSegment::Slot slot = index_.find_slot(probe, key);
    return slot ? probe.segment->entry(slot) : nullptr;
  }

  KvValue value_of(const KvEntry* entry) const { return {pieces_, entry}; }

  /// The replicated limit, and the largest one that there are segments for.
  std::int64_t limit() const { return limit_; }
  std::int64_t reserved() const { return segments_.reserved(); }
  void set_limit(std::int64_t limit) { limit_ = limit; }
  /// The active rules, by which the whole state is weighed. A command goes by those of its owner
  /// instead, because it may be replayed.
  Rules rules() const { return rules_; }
  void set_rules(Rules rules) { rules_ = rules; }

  /// Sets a key to the first `pieces_kept` pieces of its present value, followed by `value`, which
  /// must not lie in a segment. Returns false and changes nothing if the owner's weight may not
  /// grow so far.
  bool store(Owner& owner, Probe probe, Bytes key, Bytes value, Expiry expiry = kNoExpiry,
             std::uint32_t pieces_kept = 0);
  /// Overwrites bytes that lie in the pieces of a key's value. It completes a store() of that key,
  /// so it counts no change of its own. It ignores the journal.
  void patch_pieces(Owner& owner, std::uint64_t hash, Bytes key, std::size_t offset, Bytes bytes);
  /// Has the effect and the price of a store() that keeps the whole string in `entry`, and of
  /// patch_pieces(). It does not touch the tail.
  void store_in_pieces(Owner& owner, const Probe& probe, const KvEntry& entry, std::size_t offset,
                       Bytes bytes);
  /// Gives the string of `from`, which has pieces, to the absent key `to`. It copies and hashes
  /// little more than the tail, and ignores the limit.
  void move_long_string(Owner& owner, Bytes from, Bytes to);
  /// For Collection, which has taken over the tree that the key had. It ignores the limit, the
  /// journal and the undo log. An empty value removes the key.
  void store_collection(Owner& owner, const Probe& probe, Bytes key, Bytes value,
                        Extension extension);
  /// Returns false if the key was absent or had expired.
  bool remove(Owner& owner, Probe probe, Bytes key);
  /// Removes the entry in a slot. It leaves both logs, watches and merging to the caller.
  void remove_slot(Owner& owner, KvSegment& segment, const KvSegment::Slot& slot,
                   bool keeps_tree = false);
  /// Removes the entries of `classes` that are not in the spaces `kept`. Clocks and watch tables
  /// stay. It looks at single entries only for an undo log, or below level 3. Otherwise a
  /// class that keeps some entries frees the others later.
  void clear(Owner& owner, const KeyClasses& classes, SpaceMask kept = 0);
  /// Removes the entries and watch tables of some classes, while nobody else uses the table.
  /// Returns what the entries weighed.
  std::int64_t remove(const KeyClasses& classes);
  /// Empties a class without touching its segments or its clock. Returns what its entries weighed.
  std::int64_t forget_class(std::uint32_t key_class);

  /// Sets the clocks of `classes`, unless they are later already. With `watch`, shared counts of
  /// changes are kept for a while.
  void advance(std::uint64_t now, const KeyClasses& classes = {}, bool watch = false);
  /// Recomputes the hash of a class in steps; see KvAudit.
  std::optional<ContentHash> audit(std::uint32_t key_class, std::int64_t& budget) {
    return audit_.step(*this, key_class, budget);
  }

  KvSegmentStore& segments() { return segments_; }
  const KvSegmentStore& segments() const { return segments_; }
  KvPieces& pieces() { return pieces_; }
  const KvPieces& pieces() const { return pieces_; }
  const KvDirectory& directory() const { return index_.directory(); }
  KvIndex& index() { return index_; }
  const KvIndex& index() const { return index_; }
  TableTrees& trees() { return trees_; }
  const TableTrees& trees() const { return trees_; }
  KvClocks& clocks() { return clocks_; }
  const KvClocks& clocks() const { return clocks_; }
  ExpiryIndex& expiries() { return expiries_; }
  ChangeLog& change_log() { return change_log_; }
  KvWatches& watches() { return watches_; }
  const KvWatches& watches() const { return watches_; }
  RemovalCounts& removals() { return removals_; }
  UseExchange& use_exchange() { return use_exchange_; }

 private:
  /// An empty key stands for a flush.
  void log_change(const Owner& owner, std::uint32_t key_class, Bytes key);
  bool account(Owner& owner, std::uint64_t hash, const KvEntry* present, std::int64_t weight,
               Extension extension);
  bool write_entry(Owner& owner, Probe probe, Bytes key, Bytes value, Extension extension,
                   std::uint32_t pieces_kept);
  [[gnu::noinline]] bool resize_entry(Owner& owner, Probe probe, KvSegment::Slot slot, Bytes key,
                                      Bytes value, Extension extension, std::uint32_t pieces_kept,
                                      PieceRef moved_pieces = kNoPiece);
  bool erase(Owner& owner, Probe probe, Bytes key, bool keeps_tree);
  void empty_class(Owner& owner, std::uint32_t key_class);
  void remove_entries(Owner& owner, std::uint32_t key_class, SpaceMask kept);

  KvPlacement placement_;
  std::int64_t limit_;
  Rules rules_{consensus::kNewestLevel};
  KvSegmentStore segments_;
  KvPieces pieces_{segments_};
  KvIndex index_{segments_};
  TableTrees trees_{segments_};
  KvClocks clocks_{segments_};
  KvWatches watches_{segments_, index_.directory(), clocks_};
  KvAudit audit_;
  ChangeLog change_log_;
  RemovalCounts removals_;
  UseExchange use_exchange_{index_};
  ExpiryIndex expiries_{segments_};
};

}  // namespace annulus::statemachine::kv
