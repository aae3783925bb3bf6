#include "services/kv/table/kv_table.h"

#include <cstring>
#include <vector>

#include "services/kv/eviction/overdraft.h"
#include "services/kv/kv_journal.h"
#include "services/kv/kv_topics.h"
#include "services/kv/table/kv_garbage.h"
#include "services/kv/undo/undo_log.h"
#include "services/kv/work_meter.h"
#include "statemachine/batch/command_sequence.h"
#include "statemachine/batch/write_id.h"

namespace annulus::statemachine::kv {

namespace {
void raise_hint(const KvTable::Owner& owner, std::uint64_t hash) {
  if (owner.hints != nullptr) owner.hints->raise(topic_of_hash(hash));
}

/// The sums over the entries of one key class that every change of an entry has to update.
struct ClassSums {
  ClassSums(KvDirectory& its_directory, KvAudit& its_audit, std::uint32_t its_class)
      : directory(its_directory),
        audit(its_audit),
        state(directory.state(its_class)),
        key_class(its_class) {}

  void add(const KvEntry& entry) const {
    state.hash.add(entry.hash);
    audit.on_added(state, entry);
    directory.count_in_space(key_class, entry, 1);
  }
  void remove(const KvEntry& entry) const {
    state.hash.remove(entry.hash);
    audit.on_removed(state, entry);
    directory.count_in_space(key_class, entry, -1);
  }

  KvDirectory& directory;
  KvAudit& audit;
  KvClass& state;
  std::uint32_t key_class;
};

/// Writes what follows the key of an entry, and its hash. The pieces are written already.
void write_value(const ClassSums& sums, KvPieces& pieces, KvEntry& entry, std::uint16_t shape,
                 Bytes tail, Extension extension, PieceRef first_piece) {
  entry.tail_bytes = static_cast<std::uint16_t>(tail.size());
  entry.shape = shape;
  if (tail.size() == 8) {
    std::memcpy(entry.tail(), tail.data(), 8);
  } else if (!tail.empty()) {
    std::memcpy(entry.tail(), tail.data(), tail.size());
  }
  if (extension != 0) entry.set_extension(extension);
  std::uint64_t pieces_hash = 0;
  if (first_piece != kNoPiece) {
    entry.set_first_piece(first_piece);
    entry.set_pieces(pieces.count(first_piece));
    pieces_hash = pieces.hash(first_piece);
  }
  entry.hash = entry.computed_hash(pieces_hash);
  sums.add(entry);
}

void discard_tree(TableTrees& trees, KvTable::Owner& owner, std::uint32_t key_class,
                  const TreeHead& tree) {
  if (owner.undo != nullptr) return owner.undo->retain(key_class, tree);
  if (!owner.is_undoing) owner.discarded += trees[key_class].discard(tree);
}

/// Adds an entry with an expiry time to the totals, or with a `sign` of -1 takes it off.
void count_expiring(KvDirectory& directory, KvTable::Owner& owner, std::uint32_t key_class,
                    std::int64_t weight, int sign) {
  owner.expiring += sign;
  directory.state(key_class).expiring += static_cast<std::uint32_t>(sign);
  directory.expiring_weight(key_class) += sign * weight;
}

/// Whether the owner may replace `present`, which may be null, by an entry that weighs `growth`
/// more.
bool fits_limit(const KvTable::Owner& owner, const KvEntry* present, std::int64_t growth,
                Extension extension) {
  if ((extension & kExpiryMax) != kNoExpiry) growth += index_weight_at(owner.rules);
  if (present != nullptr && present->expires()) growth -= index_weight_at(owner.rules);
  return growth <= 0 || may_grow_to(owner, owner.counted_weight() + growth, owner.weight_max);
}

/// The key's entry `present`, which may be null, is being replaced by one whose first_expiry() is
/// `time`. It is out of line so that the writes of lasting keys stay short.
[[gnu::noinline]] void move_deadline(ExpiryIndex& expiries, std::uint64_t hash, Bytes key,
                                     const KvEntry* present, Expiry time) {
  expiries.move(Deadline::locator_of(class_of(hash), position_of(hash), tag_of(hash), key),
                present == nullptr ? kNoExpiry : present->first_expiry(), time);
}

/// Takes an entry that is being removed or replaced.
void count_if_expired(KvTable& table, const KvTable::Owner& owner, const KvEntry& entry,
                      std::uint32_t key_class) {
  if (entry.expires() && entry.expiry() <= table.clocks()[key_class].now && !owner.is_undoing) {
    table.removals().count_expired(key_class);
  }
}

/// Takes an entry with kHasFieldTimes that is being removed or replaced.
[[gnu::noinline]] void forget_timed_hash(KvTable& table, const KvTable::Owner& owner,
                                         const KvEntry& entry, std::uint32_t key_class) {
  table.index().directory().count_timed_hash(key_class, entry.key_span(), -1);
  if (entry.expired(table.clocks()[key_class].now) && entry.ends_with_fields() &&
      !owner.is_undoing) {
    table.removals().count_expired_fields(key_class, field_times_in(entry.tail()).count);
  }
}

[[gnu::noinline]] void record_stored(const KvTable& table, const KvTable::Owner& owner,
                                     std::uint64_t hash, Bytes key) {
  const KvEntry* const entry = table.find_even_expired(table.locate(hash), key);
  if (owner.rules.changes_in_bulk()) {
    owner.journal->copy_class_if_dominated(table, class_of(hash), entry->value_bytes());
  }
  owner.journal->put(class_of(hash), *entry, table.value_of(entry));
}

[[gnu::noinline]] void add_to_log(ChangeLog& log, const KvTable::Owner& owner,
                                  std::uint32_t key_class, Bytes key) {
  if (owner.is_undoing || space_of(as_text(key)) == kInternalSpace) return;
  const CommandHeader* const write = owner.group != nullptr ? owner.group : owner.command;
  log.add(key_class, owner.instance,
          write == nullptr ? 0 : write_id_of(write->session, write_name(*write).sequence), key);
  if (owner.hints != nullptr) owner.hints->raise(kChangesTopic);
}

}  // namespace

inline void KvTable::log_change(const Owner& owner, std::uint32_t key_class, Bytes key) {
  if (change_log_.is_on(key_class)) [[unlikely]] {
    add_to_log(change_log_, owner, key_class, key);
  }
}

/// Inlining makes a worker about 5 % faster on small updates (perf/micro/worker_bench.cc).
[[gnu::flatten]] bool KvTable::store(Owner& owner, Probe probe, Bytes key, Bytes value,
                                     Expiry expiry, std::uint32_t pieces_kept) {
  if (owner.undo != nullptr) owner.undo->before_store(probe, key, value, pieces_kept);
  if (!write_entry(owner, probe, key, value, expiry, pieces_kept)) return false;
  if (owner.journal != nullptr) [[unlikely]] {
    record_stored(*this, owner, probe.hash, key);
  }
  return true;
}

void KvTable::patch_pieces(Owner& owner, std::uint64_t hash, Bytes key, std::size_t offset,
                           Bytes bytes) {
  Probe probe = locate(hash);
  const KvSegment::Slot slot = index_.find_slot(probe, key);
  KvEntry& entry = *probe.segment->entry(slot);
  CHECK(offset + bytes.size() <= std::size_t{entry.pieces()} * kPieceBytes);
  if (owner.undo != nullptr) owner.undo->before_patch(entry, offset, bytes.size());
  pieces_.patch(entry.first_piece(), offset, bytes);
  count_work(std::uint64_t{entry.pieces()} * 128);
  segments_.before_write(probe.segment);
  const ClassSums sums(index_.directory(), audit_, class_of(hash));
  sums.remove(entry);
  entry.hash = entry.computed_hash(pieces_.hash(entry.first_piece()));
  sums.add(entry);
}

void KvTable::store_in_pieces(Owner& owner, const Probe& probe, const KvEntry& entry,
                              std::size_t offset, Bytes bytes) {
  const Bytes key = entry.key_span();
  if (owner.undo != nullptr)
    owner.undo->before_store(probe, key, entry.tail_span(), entry.pieces());
  count_work(key.size() + entry.tail_bytes + std::size_t{entry.pieces()} * 128);
  watches_.note_change(probe.hash);
  log_change(owner, class_of(probe.hash), key);
  patch_pieces(owner, probe.hash, key, offset, bytes);
  if (owner.journal != nullptr) record_stored(*this, owner, probe.hash, key);
}

void KvTable::move_long_string(Owner& owner, Bytes from, Bytes to) {
  const Probe source = locate(place_hash(from));
  const std::uint64_t to_hash = place_hash(to);
  Probe found = source;
  const KvSegment::Slot slot = index_.find_slot(found, from);
  KvEntry& entry = *found.segment->entry(slot);
  const std::vector<std::byte> tail(entry.tail_span().begin(), entry.tail_span().end());
  const Expiry expiry = entry.expiry();
  const std::uint32_t count = entry.pieces();
  const PieceRef first = entry.first_piece();
  if (owner.journal != nullptr) owner.journal->remove(class_of(source.hash), from);
  if (owner.undo != nullptr) owner.undo->before_remove(source.hash, entry);
  segments_.before_write(found.segment);
  entry.set_first_piece(kNoPiece);
  erase(owner, source, from, false);

  // Which pieces are copied differs between replicas, so the charge is for all of them.
  count_work(std::uint64_t{count} * kPieceBytes + tail.size());
  KvDirectory& directory = index_.directory();
  const PieceRef moved =
      pieces_.hand_over(directory.state(class_of(source.hash)).pieces,
                        directory.state(class_of(to_hash)).pieces, class_of(to_hash), to, first);
  Probe target = locate(to_hash);
  if (owner.undo != nullptr) owner.undo->before_store(target, to, {}, 0);
  const KvSegment::Slot absent = index_.find_slot(target, to);
  CHECK(!absent);
  owner.weight_max = kNoLimit;
  resize_entry(owner, target, absent, to, tail, expiry, count, moved);
  if (owner.journal != nullptr) record_stored(*this, owner, to_hash, to);
}

void KvTable::store_collection(Owner& owner, const Probe& probe, Bytes key, Bytes value,
                               Extension extension) {
  owner.weight_max = kNoLimit;
  const std::uint64_t hash = probe.hash;
  if (value.empty()) {
    erase(owner, probe, key, true);
    return;
  }
  Probe found = probe;
  const KvSegment::Slot slot = index_.find_slot(found, key);
  KvEntry* const present = slot ? found.segment->entry(slot) : nullptr;
  const std::uint32_t class_index = class_of(hash);
  count_work(key.size() + value.size());
  if (present == nullptr || present->extension() != extension ||
      (extension & kHasFieldTimes) != 0 || present->tail_bytes != value.size() ||
      clocks_.has_expired(*present, class_index)) {
    resize_entry(owner, found, slot, key, value, extension, 0);
    return;
  }
  // This is every change of a tree without FieldTimes, because its head keeps its size.
  const std::int64_t growth =
      tree_weight(tree_in(value.data())) - tree_weight(tree_in(present->tail()));
  owner.weight += growth;
  index_.directory().weight(class_index) += growth;
  if ((extension & kExpiryMax) != kNoExpiry) {
    index_.directory().expiring_weight(class_index) += growth;
  }
  watches_.note_change(hash);
  raise_hint(owner, hash);
  log_change(owner, class_index, key);
  segments_.before_write(found.segment);
  const ClassSums sums(index_.directory(), audit_, class_index);
  sums.remove(*present);
  write_value(sums, pieces_, *present, present->shape, value, extension, kNoPiece);
}

/// Counts the change from `present`, which may be null, to an entry of `weight`. Returns false,
/// with nothing changed, if the owner's weight may not grow so far.
inline bool KvTable::account(Owner& owner, std::uint64_t hash, const KvEntry* present,
                             std::int64_t weight, Extension extension) {
  const std::uint32_t class_index = class_of(hash);
  const std::int64_t growth = weight - (present == nullptr ? 0 : entry_weight(*present));
  if (owner.weight_max != kNoLimit && !fits_limit(owner, present, growth, extension)) {
    ++owner.refusals;
    return false;
  }
  owner.weight += growth;
  index_.directory().weight(class_index) += growth;
  watches_.note_change(hash);
  if ((extension & kExpiryMax) != kNoExpiry) {
    count_expiring(index_.directory(), owner, class_index, weight, 1);
  }
  if (extension > kExpiryMax) raise_hint(owner, hash);
  if (present == nullptr || !present->extended()) return true;
  if (present->is_collection()) raise_hint(owner, hash);
  if (present->expires())
    count_expiring(index_.directory(), owner, class_index, weight - growth, -1);
  if (present->has_field_times()) [[unlikely]] {
    forget_timed_hash(*this, owner, *present, class_index);
  }
  count_if_expired(*this, owner, *present, class_index);
  // A collection has taken over the key's tree, unless it could not see it.
  if (present->tree() != nullptr &&
      (extension <= kExpiryMax || clocks_.has_expired(*present, class_index))) {
    discard_tree(trees_, owner, class_index, *present->tree());
  }
  return true;
}

bool KvTable::write_entry(Owner& owner, Probe probe, Bytes key, Bytes value, Extension extension,
                          std::uint32_t pieces_kept) {
  const KvSegment::Slot slot = index_.find_slot(probe, key);
  KvEntry* const present = slot ? probe.segment->entry(slot) : nullptr;
  count_work(key.size() + value.size() + std::size_t{pieces_kept} * 128);
  const std::size_t value_bytes = std::size_t{pieces_kept} * kPieceBytes + value.size();
  const std::uint16_t shape = KvEntry::shape_of(key.size(), value_bytes, extension);
  const bool keeps_size = present != nullptr && present->shape == shape &&
                          present->tail_bytes == value.size() && present->pieces() == pieces_kept &&
                          (extension | present->extension()) <= kExpiryMax;
  if (!keeps_size) return resize_entry(owner, probe, slot, key, value, extension, pieces_kept);
  if (extension != 0) {
    count_if_expired(*this, owner, *present, class_of(probe.hash));
    move_deadline(expiries_, probe.hash, key, present, extension);
  }
  const ClassSums sums(index_.directory(), audit_, class_of(probe.hash));
  segments_.before_write(probe.segment);
  watches_.note_change(probe.hash);
  log_change(owner, sums.key_class, key);
  sums.remove(*present);
  if (extension == 0 && pieces_kept == 0 && key.data() + key.size() == value.data()) {
    // Reading the entry back would wait until the copy has reached the cache.
    present->hash = present->hash_of({key.data(), key.size() + value.size()}, 0);
    std::memcpy(present->tail(), value.data(), value.size());
    sums.add(*present);
    return true;
  }
  write_value(sums, pieces_, *present, shape, value, extension, present->first_piece());
  probe.segment->note_expiry(extension);
  return true;
}

/// Does what write_entry() does for a new key, or one whose weight or pieces may change. A new key
/// keeps `moved_pieces`.
bool KvTable::resize_entry(Owner& owner, Probe probe, KvSegment::Slot slot, Bytes key, Bytes value,
                           Extension extension, std::uint32_t pieces_kept, PieceRef moved_pieces) {
  Expiry expiry = extension & kExpiryMax;
  const std::uint32_t class_index = class_of(probe.hash);
  const ClassSums sums(index_.directory(), audit_, class_index);
  KvClass& key_class = sums.state;
  KvEntry* const present = slot ? probe.segment->entry(slot) : nullptr;
  const std::size_t value_bytes = std::size_t{pieces_kept} * kPieceBytes + value.size();
  const std::uint16_t shape = KvEntry::shape_of(key.size(), value_bytes, extension);
  const std::uint32_t extension_bytes = extension == 0 ? 0 : KvEntry::kExtensionBytes;
  std::int64_t weight = entry_weight(key.size(), value_bytes + extension_bytes);
  if (extension > kExpiryMax) weight += tree_weight(tree_in(value.data()));
  if (!account(owner, probe.hash, present, weight, extension)) return false;
  if ((extension & kHasFieldTimes) != 0) [[unlikely]] {
    expiry = earlier_expiry(expiry, field_times_in(value.data()).first);
    sums.directory.count_timed_hash(class_index, key, 1);
  }
  if (expiry != kNoExpiry || (present != nullptr && present->extended())) {
    move_deadline(expiries_, probe.hash, key, present, expiry);
  }
  log_change(owner, class_index, key);
  if (!slot && directory().has_flushed(class_index)) free_flushed_key(*this, probe, key);
  const SlabSize size = entry_size(entry_bytes(key.size(), value_bytes, extension_bytes));
  const SlabSize old_size = present == nullptr ? SlabSize{} : entry_size(*present);
  PieceRef first_piece = present == nullptr ? moved_pieces : present->first_piece();
  if (first_piece != kNoPiece || value_bytes >= kPieceBytes) {
    pieces_.resize(key_class.pieces, class_index, key, first_piece,
                   static_cast<std::uint32_t>(value_bytes / kPieceBytes));
    count_bytes(value.size() / kPieceBytes * kPieceBytes);  // New pieces cause page faults.
    pieces_.write(first_piece, pieces_kept, value);
  }
  const Bytes tail = value.last(tail_bytes_of(value_bytes));
  if (old_size.index == size.index) {
    segments_.before_write(probe.segment);
    sums.remove(*present);
    write_value(sums, pieces_, *present, shape, tail, extension, first_piece);
    if (expiry != kNoExpiry) probe.segment->note_expiry(expiry);
    return true;
  }
  SlabOffset offset = 0;
  bool has_shrunk = size.granules < old_size.granules;
  while ((offset = index_.allocate(owner, probe, slot, key, size)) == 0) {
    free_flushed_entries(*this, *probe.segment);
    has_shrunk = true;
  }
  KvSegment& segment = *probe.segment;
  KvEntry& entry = *segment.entry(offset);
  entry.position = position_of(probe.hash);
  std::memcpy(entry.key(), key.data(), key.size());
  write_value(sums, pieces_, entry, shape, tail, extension, first_piece);
  segment.note_expiry(expiry);
  if (!slot) {
    segment.insert(offset, position_of(probe.hash), tag_of(probe.hash));
    ++key_class.entries;
    ++owner.keys;
  } else {
    sums.remove(*segment.entry(slot));
    segment.heap.release(segment.base(), slot.bucket->offset[slot.index], old_size);
    slot.bucket->offset[slot.index] = offset;
  }
  if (has_shrunk) index_.merge_around(owner, probe);
  return true;
}

bool KvTable::remove(Owner& owner, Probe probe, Bytes key) {
  if (owner.journal != nullptr || owner.undo != nullptr) {
    const KvEntry* const entry = find_even_expired(probe, key);
    if (entry == nullptr) return false;
    if (owner.journal != nullptr) owner.journal->remove(class_of(probe.hash), key);
    if (owner.undo != nullptr) owner.undo->before_remove(probe.hash, *entry);
  }
  return erase(owner, probe, key, false);
}

/// With `keeps_tree`, a collection has taken over the key's tree, unless it could not see it.
bool KvTable::erase(Owner& owner, Probe probe, Bytes key, bool keeps_tree) {
  const KvSegment::Slot slot = index_.find_slot(probe, key);
  if (!slot) return false;
  const std::uint32_t class_index = class_of(probe.hash);
  const bool visible = !clocks_.has_expired(*probe.segment->entry(slot), class_index);
  watches_.note_change(probe.hash, visible);
  if (probe.segment->entry(slot)->is_collection()) raise_hint(owner, probe.hash);
  remove_slot(owner, *probe.segment, slot, keeps_tree && visible);
  index_.merge_around(owner, probe);
  return visible;
}

void KvTable::remove_slot(Owner& owner, KvSegment& segment, const KvSegment::Slot& slot,
                          bool keeps_tree) {
  const std::uint32_t class_index = segment.common.key_class;
  const ClassSums sums(index_.directory(), audit_, class_index);
  KvClass& key_class = sums.state;
  segments_.before_write(&segment);
  const KvEntry& entry = *segment.entry(slot);
  log_change(owner, class_index, entry.key_span());
  sums.remove(entry);
  owner.weight -= entry_weight(entry);
  index_.directory().weight(class_index) -= entry_weight(entry);
  --key_class.entries;
  --owner.keys;
  if (entry.expires()) count_expiring(sums.directory, owner, class_index, entry_weight(entry), -1);
  if (entry.has_field_times()) [[unlikely]] {
    forget_timed_hash(*this, owner, entry, class_index);
  }
  if (entry.extended()) {
    const Deadline deadline = Deadline::of(class_index, entry, slot.bucket->tag[slot.index]);
    expiries_.move(deadline.locator, deadline.time, kNoExpiry);
  }
  count_if_expired(*this, owner, entry, class_index);
  if (entry.tree() != nullptr && !keeps_tree)
    discard_tree(trees_, owner, class_index, *entry.tree());
  PieceRef first_piece = entry.first_piece();
  count_work(300 + std::uint64_t{entry.pieces()} * 128);
  if (first_piece != kNoPiece) {
    pieces_.resize(key_class.pieces, class_index, entry.key_span(), first_piece, 0);
  }
  segment.remove(slot, slot.bucket->tag[slot.index], entry_size(entry));
}

void KvTable::clear(Owner& owner, const KeyClasses& classes, SpaceMask kept) {
  if (owner.hints != nullptr) owner.hints->raise(consensus::kEveryTopic);
  ++owner.version;
  owner.cleared_spaces |= kAllDatabases & ~kept;
  const std::int64_t weight = directory().total_weight(classes);
  count_work(static_cast<std::uint64_t>(weight) / 32);  // for freeing the segments
  const bool is_final = owner.undo == nullptr;
  if (is_final && classes.has({0, kKeyClasses - 1}) && directory().count(classes, kept) == 0) {
    owner.weight -= weight;
    owner.expiring -= directory().total_expiring(classes);
    index_.directory().clear();  // it also shortens its searches
  }
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    if (owner.journal != nullptr) owner.journal->clear_class(c, kept);
    log_change(owner, c, {});
    const std::uint64_t entries = index_.directory().state(c).entries;
    count_work(entries == 0 ? 1'000 : kSegmentWalkWork + 32 * entries);
    const SpaceMask used = directory().used_spaces(c);
    if (is_final && (used & kept) == 0) {
      empty_class(owner, c);
    } else if ((used & ~kept) != 0 && is_final && owner.rules.flushes_lazily()) {
      flush_entries(*this, owner, c, kept);
      audit_.on_flushed(directory().state(c), kept);
    } else if ((used & ~kept) != 0) {
      remove_entries(owner, c, kept);
    }
    if (clocks_[c].watched_until == 0) continue;
    if (!is_final) owner.undo->before_counts_restart(c);
    clocks_.restart_shared_counts(c);
  }
  clocks_.store(classes);
}

void KvTable::empty_class(Owner& owner, std::uint32_t key_class) {
  owner.expiring -= directory().state(key_class).expiring;
  owner.weight -= forget_class(key_class);
  segments_.before_class_emptied(key_class);
  for (const SegmentId id : segments_.segments_of(key_class)) {
    if (segments_.get(id).kind == KvSegmentKind::kWatches) {
      CHECK(watches_.adopt(id));
    } else {
      segments_.destroy(id);
    }
  }
}

void KvTable::remove_entries(Owner& owner, std::uint32_t key_class, SpaceMask kept) {
  for (auto i = static_cast<std::uint32_t>(directory().places(key_class).size()); i-- > 0;) {
    KvSegment& segment = index_.at(directory().places(key_class)[i]);
    segment.for_each_slot([&](const KvSegment::Slot& slot, const KvEntry& entry) {
      if ((kept & mask_of_space(space_of(as_text(entry.key_span())))) != 0) return;
      if (segment.is_flushed(entry)) return;
      if (owner.undo != nullptr) owner.undo->before_remove(place_hash(entry.key_span()), entry);
      remove_slot(owner, segment, slot);
    });
    index_.merge_with_next(owner, key_class, i);
  }
}

std::int64_t KvTable::remove(const KeyClasses& classes) {
  std::int64_t weight = 0;
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    segments_.before_class_emptied(c);
    for (const SegmentId id : segments_.segments_of(c)) {
      segments_.summary(id).reset();
      segments_.destroy(id);
    }
    weight += forget_class(c);
    clocks_.set_sweep_baseline(c, 0);
    change_log_.stop(c);
  }
  return weight;
}

std::int64_t KvTable::forget_class(std::uint32_t key_class) {
  const std::int64_t weight = index_.directory().weight(key_class);
  index_.directory().clear(key_class);
  audit_.on_emptied(index_.directory().state(key_class));
  trees_[key_class].clear();
  expiries_.clear(key_class);
  watches_.forget(key_class);
  return weight;
}

void KvTable::advance(std::uint64_t now, const KeyClasses& classes, bool watch) {
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    const std::uint64_t before = clocks_[c].now;
    clocks_.advance(c, now, watch);
    watches_.on_tick(c, before, watch);
    if (change_log_.is_on(c)) change_log_.on_tick(c, clocks_[c].now);
  }
  clocks_.store(classes);
}

}  // namespace annulus::statemachine::kv
