// The base of the services whose state is a KvTable: KvService and EntityEngine. It implements all
// that concerns the state, such as segments, hashes, images and the memory limit. The derived class
// routes and executes commands, and says what their effects are.
#pragma once

#include <algorithm>
#include <memory>
#include <vector>

#include "services/kv/kv_effects.h"
#include "services/kv/table/kv_garbage.h"
#include "statemachine/execution/memory_limit.h"

namespace annulus::statemachine::kv {

class KvStore : public OwnedService, public ClassStorage, public MemoryLimit {
 public:
  const KvTable& table() const { return table_; }
  bool hold(const KeyClasses& classes) override;

  SegmentStore& segments() override { return table_.segments(); }
  Status on_segment_installed(SegmentId id) override {
    return table_.segments().check(id, table_.placement());
  }
  Status on_segments_installed() override;
  Status before_segments_copied() override {
    table_.clocks().complete_segment();
    return {};
  }
  std::uint32_t key_classes() const override { return kKeyClasses; }
  void hashes(std::span<ContentHash> per_class) const override {
    for (std::uint32_t c = 0; c < kKeyClasses; ++c) per_class[c] = table_.directory().state(c).hash;
    per_class[kClockClass] += table_.clocks().hash();
  }
  void recompute_hashes(std::span<ContentHash> per_class) const override {
    for (std::uint32_t c = 0; c < per_class.size(); ++c)
      per_class[c] = recompute_class_hash(table_, c);
  }
  std::optional<ContentHash> recompute_hash(std::uint32_t key_class) const override {
    return recompute_class_hash(table_, key_class, kAuditedTreeWeightMax);
  }
  HashStep recompute_hash_step(std::uint32_t key_class, std::int64_t& budget) override {
    const std::optional<ContentHash> hash = table_.audit(key_class, budget);
    return {.is_finished = hash.has_value(), .hash = hash};
  }

  MemoryLimit* memory_limit() override { return this; }
  std::uint64_t reserved_bytes() const override {
    return static_cast<std::uint64_t>(table_.reserved());
  }
  std::uint64_t used_bytes() const override {
    return static_cast<std::uint64_t>(counted_weight(table_.rules()));
  }
  void set_limit(std::uint64_t bytes) override {
    table_.set_limit(static_cast<std::int64_t>(bytes));
  }
  std::uint64_t room() const override {
    return static_cast<std::uint64_t>(
        std::max<std::int64_t>(local_limit() - counted_weight(table_.rules()), 0));
  }
  std::uint64_t unfreed_bytes() const override {
    return static_cast<std::uint64_t>(garbage_weight(table_));
  }
  std::uint64_t refusals() const override;
  std::uint64_t room_for_credit(bool /*uses_headroom*/) const override { return room(); }

  ClassStorage* class_storage() override { return this; }
  /// A class that is not held has no clock here, although hashes() covers the clock in
  /// kClockClass on every replica.
  ClassSummary summarize(std::uint32_t key_class, std::vector<std::byte>* extra) const override;
  Status load_class(std::uint32_t owner, std::uint32_t key_class,
                    std::span<const SegmentId> segments, std::span<const std::byte> extra) override;
  bool apply_effect(std::uint32_t owner, std::uint32_t key_class, Bytes effect) override {
    return replay_effect(table_, *owners_[owner], key_class, effect);
  }
  bool free_some(std::uint32_t key_class) override;

 protected:
  /// The constructor of the derived class must call resize_executors().
  KvStore(std::uint8_t service, std::uint64_t limit_bytes) : table_(service, limit_bytes) {}

  /// Implements set_owners(), and keeps the weight. `make(index)` returns a new executor. Each
  /// executor contains its KvTable::Owner, so that a command reaches that without a pointer.
  template <typename Executor, typename Make>
  void resize_executors(std::vector<std::unique_ptr<Executor>>& executors, std::uint32_t count,
                        const Make& make) {
    CHECK(count > 0 && executors.size() == owners_.size());
    const std::int64_t weight = total_weight();
    executors.resize(count);
    owners_.resize(count);
    for (std::uint32_t i = 0; i < count; ++i) {
      if (executors[i] == nullptr) executors[i] = make(i);
      owners_[i] = &executors[i]->owner();
    }
    set_weight(weight);
  }
  /// Implements record_effects() for a native command.
  void record_native(std::uint32_t owner, const KvCommand& command, CommandStatus status,
                     const KeyClasses& classes, EffectSink& effects) const;

  KvTable& table() { return table_; }
  const KeyClasses& held() const { return held_; }
  const std::vector<KvTable::Owner*>& owners() const { return owners_; }
  std::int64_t local_limit() const { return std::min(table_.limit(), table_.reserved()); }
  std::int64_t total_weight() const {
    std::int64_t sum = 0;
    for (const KvTable::Owner* owner : owners_) sum += owner->weight;
    return sum;
  }
  std::int64_t total_expiring() const {
    std::int64_t sum = 0;
    for (const KvTable::Owner* owner : owners_) sum += owner->expiring;
    return sum;
  }
  std::int64_t counted_weight(Rules rules) const {
    return total_weight() + index_weight_at(rules) * total_expiring();
  }
  /// Gives all weight to the first owner, because that one checks the limit when it executes alone.
  void gather_weight() { set_weight(total_weight(), total_expiring()); }
  /// Takes the number of expiring keys from the directory.
  void set_weight(std::int64_t weight) {
    set_weight(weight, table_.directory().total_expiring({}));
  }
  void remove_classes(const KeyClasses& classes) {
    set_weight(total_weight() - table_.remove(classes));
  }

 private:
  void set_weight(std::int64_t weight, std::int64_t expiring);

  KvTable table_;
  KeyClasses held_;
  std::vector<KvTable::Owner*> owners_;
};

}  // namespace annulus::statemachine::kv
