#include "services/btree/btree_tree.h"

#include <algorithm>
#include <bit>
#include <cstdio>
#include <cstdlib>
#include <string>
#include <utility>

#include "statemachine/execution/memory_limit.h"

namespace annulus::statemachine::btree {

namespace {
/// Above this load a full segment splits, below it compacting finds room enough.
constexpr std::uint32_t kSplitGranules = kSegmentGranules / 10 * 6;
constexpr std::uint32_t kSplitLeaves = kLeavesMax / 10 * 8;
constexpr std::uint32_t kMergeGranules = kSegmentGranules / 2;

/// Most segments that entries of weight `limit` can come to. Two neighbours in a class fill more
/// than half a segment; leaves are a third full on average at least, so an entry takes at most
/// 52 bytes of leaf where its weight counts 32. A merge of two full groups brings twice the limit.
std::uint32_t segments_max(std::uint64_t limit) {
  return static_cast<std::uint32_t>(8 * (2 * limit) / kSegmentBytes + 2 * kKeyClasses);
}

constexpr const char* kExceedsMemory =
    "the B-tree holds more than this replica's memory_mb: raise that setting";

void prefetch_lines(const void* from, std::size_t bytes) {
  const auto* const at = static_cast<const std::byte*>(from);
  for (std::size_t line = 0; line < bytes; line += 64) dataplane::prefetch_to_write(at + line);
}
}  // namespace

BtreeTree::BtreeTree(std::uint8_t service, std::uint64_t weight_max)
    : weight_max_(weight_max),
      segments_(service, kSegmentBytes, segments_max(weight_max)),
      places_(segments_max(weight_max)),
      classes_(new KeyClass[kKeyClasses]),
      used_((kKeyClasses + 63) / 64),
      checked_(segments_.count_max()) {}

void BtreeTree::seek_segment(Cursor& cursor) {
  KeyClass& of = classes_[class_of(cursor.key)];
  cursor.key_class = &of;
  cursor.version = of.version;
  cursor.index = of.find(cursor.key);
  cursor.segment = of.size == 0 ? nullptr : &segment(of, cursor.index);
}

void BtreeTree::Cursor::prefetch_root() const {
  if (segment != nullptr) prefetch_lines(&segment->first_key, 3 * 64);
}

void BtreeTree::Cursor::seek_group() {
  if (segment == nullptr) return;
  group = segment->group_of(key);
  dataplane::prefetch_to_read(&segment->separators[group * 8]);
  dataplane::prefetch_to_read(&segment->children[group * 8]);
}

void BtreeTree::Cursor::seek_leaf() {
  if (segment == nullptr) return;
  leaf_index = segment->leaf_of(key, group);
  leaf = &segment->leaf(leaf_index);
  structure = segment->structure;
}

void BtreeTree::Cursor::prefetch_leaf() const {
  if (segment == nullptr) return;
  prefetch_lines(leaf, sizeof(Leaf));
  dataplane::prefetch_to_read(&segment->heap.live);  // Every removal looks whether to merge.
}

bool BtreeTree::find(const Cursor& cursor, Bytes& value) const {
  if (cursor.segment == nullptr) return false;
  const std::uint32_t position = cursor.leaf->lower_bound(cursor.key);
  if (!cursor.leaf->holds(position, cursor.key)) return false;
  value = cursor.segment->value(*cursor.leaf, position);
  return true;
}

BtreeTree::Stored BtreeTree::store(Owner& owner, Cursor cursor, Bytes value) {
  KeyClass& of = *cursor.key_class;
  const auto value_bytes = static_cast<std::uint32_t>(value.size());
  for (;;) {
    std::uint32_t position = 0;
    bool replaces = false;
    if (cursor.segment != nullptr) {
      position = cursor.leaf->lower_bound(cursor.key);
      replaces = cursor.leaf->holds(position, cursor.key);
    }
    const std::int64_t old_weight = replaces ? weight_of(cursor.leaf->sizes[position]) : 0;
    const std::int64_t growth = weight_of(value_bytes) - old_weight;
    if (growth > 0 && growth > owner.room) return Stored::kNoSpace;
    if (cursor.segment == nullptr) {
      const std::uint64_t first = class_first(number(of));
      const SegmentId id = create(first, class_last(number(of)));
      at(id).insert_child(0, first, at(id).allocate_leaf());
      add_first_segment(of, id);
      cursor = locate(cursor.key);
      continue;
    }
    // Splits change only this segment in place. Compactions and merges write new ones.
    segments_.before_change(of.ids[cursor.index]);
    BtreeSegment& segment = *cursor.segment;
    Leaf& leaf = *cursor.leaf;
    if (!replaces && leaf.count == kLeafEntries) {
      const bool append = position == leaf.count && cursor.leaf_index + 1 == segment.leaf_count;
      if (!segment.split_leaf(cursor.leaf_index, cursor.key, append)) {
        make_room(owner, cursor, kLeafGranules);
      }
      cursor = locate(cursor.key);
      continue;
    }
    std::uint64_t word = 0;
    if (!segment.place_value(cursor.key, value, word)) {
      make_room(owner, cursor, block_size(value_bytes).granules);
      cursor = locate(cursor.key);
      continue;
    }
    owner.room -= growth;
    of.weight += static_cast<std::uint64_t>(growth);
    if (replaces) {
      replace(owner, cursor, position, word, value);
      return Stored::kReplaced;
    }
    leaf.open(position);
    leaf.keys[position] = cursor.key;
    leaf.words[position] = word;
    leaf.sizes[position] = static_cast<std::uint16_t>(value_bytes);
    ++segment.entry_count;
    of.hash.add(segment.entry_hash(leaf, position));
    ++of.entries;
    return Stored::kNew;
  }
}

void BtreeTree::replace(Owner& owner, const Cursor& cursor, std::uint32_t position,
                        std::uint64_t word, Bytes value) {
  BtreeSegment& segment = *cursor.segment;
  Leaf& leaf = *cursor.leaf;
  ContentHash& hash = cursor.key_class->hash;
  hash.remove(segment.entry_hash(leaf, position));
  const std::uint32_t old_live = segment.heap.live;
  segment.release_value(leaf.words[position], leaf.sizes[position]);
  leaf.words[position] = word;
  leaf.sizes[position] = static_cast<std::uint16_t>(value.size());
  hash.add(segment.entry_hash(leaf, position));
  if (segment.heap.live < old_live) merge_around(owner, *cursor.key_class, cursor.index);
}

bool BtreeTree::remove(Owner& owner, const Cursor& cursor) {
  if (cursor.segment == nullptr) return false;
  KeyClass& of = *cursor.key_class;
  BtreeSegment& segment = *cursor.segment;
  Leaf& leaf = *cursor.leaf;
  const std::uint32_t position = leaf.lower_bound(cursor.key);
  if (!leaf.holds(position, cursor.key)) return false;
  segments_.before_change(of.ids[cursor.index]);
  const std::uint32_t weight = weight_of(leaf.sizes[position]);
  owner.room += weight;
  of.weight -= weight;
  of.hash.remove(segment.entry_hash(leaf, position));
  --of.entries;
  segment.release_value(leaf.words[position], leaf.sizes[position]);
  leaf.close(position);
  --segment.entry_count;
  segment.tidy_leaf(cursor.leaf_index);
  merge_around(owner, of, cursor.index);
  return true;
}

void BtreeTree::clear(Owner& owner) {
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) clear(owner, c);
}

void BtreeTree::clear(Owner& owner, std::uint32_t key_class) {
  KeyClass& of = classes_[key_class];
  const std::span<const SegmentId> ids{of.ids, of.size};
  if (!ids.empty()) segments_.before_class_emptied(key_class);
  for (const SegmentId id : ids) segments_.destroy(id);
  of.emptied = !ids.empty();
  forget(owner, of);
}

std::uint64_t BtreeTree::weight() const {
  std::uint64_t sum = 0;
  for (const KeyClass& of : classes()) sum += of.weight;
  return sum;
}

void BtreeTree::add_first_segment(KeyClass& of, SegmentId id) {
  of.insert(places_, 0, class_first(number(of)), id);
  const std::uint64_t bit = std::uint64_t{1} << number(of) % 64;
  used_[number(of) / 64].fetch_or(bit, std::memory_order_relaxed);
}

const KeyClass* BtreeTree::next_used(std::uint32_t from, std::uint32_t last) const {
  std::uint64_t skipped = from % 64;
  for (std::uint32_t i = from / 64; i <= last / 64; ++i, skipped = 0) {
    const std::uint64_t word = used_[i].load(std::memory_order_relaxed) >> skipped << skipped;
    if (word == 0) continue;
    const std::uint32_t found = i * 64 + static_cast<std::uint32_t>(std::countr_zero(word));
    return found <= last ? &classes_[found] : nullptr;
  }
  return nullptr;
}

std::uint64_t BtreeTree::count(const Cursor& from, std::uint64_t last_key) const {
  const std::uint32_t last = class_of(last_key);
  std::uint64_t sum = count_in(*from.key_class, from.index, from.key, last_key);
  const KeyClass* of = from.key_class;
  while ((of = next_used(number(*of) + 1, last)) != nullptr) {
    sum += number(*of) < last ? of->entries : count_in(*of, 0, from.key, last_key);
  }
  return sum;
}

std::uint64_t BtreeTree::count_in(const KeyClass& of, std::uint32_t index, std::uint64_t first_key,
                                  std::uint64_t last_key) const {
  std::uint64_t sum = 0;
  for (; index < of.size; ++index) {
    const BtreeSegment& segment = this->segment(of, index);
    if (segment.first_key > last_key) break;
    if (index + 4 < of.size) dataplane::prefetch_to_read(&this->segment(of, index + 4).first_key);
    if (first_key <= segment.first_key && segment.last_key <= last_key) {
      sum += segment.entry_count;
      continue;
    }
    const std::uint64_t first = std::max(first_key, segment.first_key);
    const std::uint64_t last = std::min(last_key, segment.last_key);
    std::uint32_t i = segment.leaf_of(first, segment.group_of(first));
    for (; i < segment.leaf_count && segment.separators[i] <= last; ++i) {
      const Leaf& leaf = segment.leaf(i);
      std::uint32_t end = leaf.lower_bound(last);
      end += leaf.holds(end, last) ? 1 : 0;
      sum += end - std::min(end, leaf.lower_bound(first));
    }
  }
  return sum;
}

SegmentId BtreeTree::create(std::uint64_t first, std::uint64_t last) {
  const std::optional<SegmentId> id = segments_.create(class_of(first));
  if (!id) {
    // The limit bounds the segments (see segments_max()), but loading and replay ignore it.
    std::fprintf(stderr, "error: %s, and start the replica again\n", kExceedsMemory);
    std::quick_exit(1);  // other threads are still running
  }
  at(*id).init(first, last);
  return *id;
}

/// Drops what is kept beside the class's segments, without reading them.
void BtreeTree::forget(Owner& owner, KeyClass& of) {
  if (of.size == 0) return;
  owner.room += static_cast<std::int64_t>(of.weight);
  of.clear(places_);
  const std::uint64_t bit = std::uint64_t{1} << number(of) % 64;
  used_[number(of) / 64].fetch_and(~bit, std::memory_order_relaxed);
}

void BtreeTree::make_room(Owner& owner, const Cursor& cursor, std::uint32_t granules) {
  KeyClass& of = *cursor.key_class;
  BtreeSegment& full = *cursor.segment;
  if (full.heap.live + granules <= kSplitGranules && full.leaf_count <= kSplitLeaves) {
    compact(of, cursor.index);
    ++owner.changes.compacted;
    return;
  }
  ++owner.changes.split;
  const Leaf& last = full.leaf(full.leaf_count - 1);
  if (last.count > 0 && last.keys[last.count - 1] < cursor.key) {
    // Ascending: leave this one full, and go on in a new one.
    const SegmentId fresh = create(cursor.key, full.last_key);
    at(fresh).insert_child(0, cursor.key, at(fresh).allocate_leaf());
    full.last_key = cursor.key - 1;
    of.insert(places_, cursor.index + 1, cursor.key, fresh);
    return;
  }
  split(of, cursor.index);
}

void BtreeTree::compact(KeyClass& of, std::uint32_t index) {
  const SegmentId old = of.ids[index];
  const SegmentId fresh = create(at(old).first_key, at(old).last_key);
  at(fresh).adopt(at(old), 0, at(old).leaf_count);
  of.ids[index] = fresh;
  ++of.version;
  segments_.destroy(old);
}

void BtreeTree::split(KeyClass& of, std::uint32_t index) {
  BtreeSegment& left = segment(of, index);
  CHECK(left.leaf_count >= 2);
  std::uint32_t cut = 0;
  for (std::uint32_t weight = 0; weight < left.heap.live / 2; ++cut) {
    weight += left.leaf_weight(cut);
  }
  cut = std::clamp(cut, 1u, left.leaf_count - 1);
  const SegmentId right = create(left.separators[cut], left.last_key);
  at(right).adopt(left, cut, left.leaf_count);
  left.last_key = at(right).first_key - 1;
  left.drop(cut);
  of.insert(places_, index + 1, at(right).first_key, right);
  merge(of, index + 1);
  if (index > 0) merge(of, index - 1);
}

void BtreeTree::merge_around(Owner& owner, KeyClass& of, std::uint32_t index) {
  if (segment(of, index).heap.live > kMergeGranules) return;
  if (merge(of, index) || (index > 0 && merge(of, index - 1))) ++owner.changes.merged;
}

/// Merges segment `index` with the one after it, if there is one and both fill half a segment at
/// most.
bool BtreeTree::merge(KeyClass& of, std::uint32_t index) {
  if (index + 1 >= of.size) return false;
  const SegmentId left = of.ids[index];
  const SegmentId right = of.ids[index + 1];
  if (at(left).heap.live + at(right).heap.live > kMergeGranules) return false;
  const SegmentId merged = create(at(left).first_key, at(right).last_key);
  at(merged).adopt(at(left), 0, at(left).leaf_count);
  at(merged).adopt(at(right), 0, at(right).leaf_count);
  of.erase(places_, index + 1);
  of.ids[index] = merged;
  segments_.destroy(left);
  segments_.destroy(right);
  return true;
}

Status BtreeTree::rebuild() {
  Owner unused;  // The caller derives the room from weight().
  for (KeyClass& of : classes()) forget(unused, of);
  std::vector<std::vector<SegmentId>> by_class(kKeyClasses);
  for (std::uint32_t i = 0; i < segments_.id_end(); ++i) {
    const SegmentId id{i};
    checked_[i].reset();  // It may be left from a load that failed.
    if (segments_.live(id)) by_class[class_of(at(id).first_key)].push_back(id);
  }
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) {
    if (Status loaded = load(unused, c, by_class[c]); !loaded) return loaded;
  }
  return weight() > weight_max_ ? Error{kExceedsMemory} : Status();
}

Status BtreeTree::load(Owner& owner, std::uint32_t key_class, std::span<const SegmentId> ids) {
  KeyClass& of = classes_[key_class];
  forget(owner, of);
  Status status = adopt_segments(of, ids);
  owner.room -= static_cast<std::int64_t>(of.weight);
  // Images date from different times, so their sum may exceed a limit that the state never did.
  if (status && of.weight > weight_max_ + credit_share(weight_max_)) {
    status = Error{kExceedsMemory};
  }
  if (!status) forget(owner, of);
  return status;
}

Status BtreeTree::adopt_segments(KeyClass& of, std::span<const SegmentId> ids) {
  if (ids.empty()) return {};
  const auto fault = [&](const char* what) {
    return Error{"the B-tree segments of key class " + std::to_string(number(of)) + what};
  };
  constexpr const char* kGap = " overlap or leave a gap: some are missing or of another replica";
  std::vector<SegmentId> sorted(ids.begin(), ids.end());
  std::sort(sorted.begin(), sorted.end(),
            [this](SegmentId a, SegmentId b) { return at(a).first_key < at(b).first_key; });
  const BtreeSegment* before = nullptr;
  for (const SegmentId id : sorted) {
    const BtreeSegment& next = at(id);
    if (!checked_[static_cast<std::uint32_t>(id)]) check(id);
    const std::optional<Sum> sum = std::exchange(checked_[static_cast<std::uint32_t>(id)], {});
    if (!sum || next.common.key_class != number(of)) return fault(" are damaged");
    if (before == nullptr) {
      if (next.first_key != class_first(number(of))) return fault(kGap);
      add_first_segment(of, id);
    } else {
      if (before->last_key == kLastKey || next.first_key != before->last_key + 1) {
        return fault(kGap);
      }
      of.insert(places_, of.size, next.first_key, id);
    }
    of.hash += sum->hash;
    of.weight += sum->weight;
    of.entries += next.entry_count;
    before = &next;
  }
  return before->last_key == class_last(number(of)) ? Status() : fault(kGap);
}

void BtreeTree::check(SegmentId id) {
  const BtreeSegment& segment = at(id);
  checked_[static_cast<std::uint32_t>(id)].reset();
  if (!segment.sound()) return;
  Sum sum;
  for (std::uint32_t i = 0; i < segment.leaf_count; ++i) {
    const Leaf& leaf = segment.leaf(i);
    for (std::uint32_t e = 0; e < leaf.count; ++e) {
      sum.hash.add(segment.entry_hash(leaf, e));
      sum.weight += weight_of(leaf.sizes[e]);
    }
  }
  checked_[static_cast<std::uint32_t>(id)] = sum;
}

void BtreeTree::hashes(std::span<ContentHash> per_class) const {
  std::transform(classes().begin(), classes().end(), per_class.begin(),
                 [](const KeyClass& of) { return of.hash; });
}

namespace {

ContentHash hash_of_entries(const BtreeSegment& segment) {
  ContentHash hash;
  for (std::uint32_t l = 0; l < segment.leaf_count; ++l) {
    const Leaf& leaf = segment.leaf(l);
    for (std::uint32_t e = 0; e < leaf.count; ++e) hash.add(segment.computed_hash(leaf, e));
  }
  return hash;
}

}  // namespace

void BtreeTree::recompute_hashes(std::span<ContentHash> per_class) const {
  std::fill(per_class.begin(), per_class.end(), ContentHash{});
  for (std::uint32_t i = 0; i < segments_.id_end(); ++i) {
    if (!segments_.live(SegmentId{i})) continue;
    const BtreeSegment& segment = at(SegmentId{i});
    per_class[segment.common.key_class] += hash_of_entries(segment);
  }
}

ContentHash BtreeTree::recompute_hash(std::uint32_t key_class) const {
  ContentHash hash;
  for (std::uint32_t i = 0; i < segments_.id_end(); ++i) {
    const SegmentId id{i};
    if (segments_.live(id) && segments_.key_class(id) == key_class) hash += hash_of_entries(at(id));
  }
  return hash;
}

}  // namespace annulus::statemachine::btree
