// The key-value service. Commands and replies: kv_codec.h. State: kv_table.h. What each command
// does: native/ and redis/.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "services/kv/eviction/overdraft.h"
#include "services/kv/kv_effects.h"
#include "services/kv/table/kv_garbage.h"
#include "services/kv/table/kv_table.h"
#include "services/kv/table/kv_tag_placer.h"
#include "services/kv_service/kv_executor.h"
#include "services/lua/script_copies.h"
#include "services/redis/combinations/kv_combinations.h"
#include "services/redis/pubsub/hub_receiver.h"
#include "statemachine/execution/memory_limit.h"
#include "statemachine/on_demand.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine::kv {

/// Lets a tool see what each command does. The engine must have one worker.
class CommandObserver {
 public:
  /// `group` is the header of the atomic group that the command is a part of, or null.
  virtual void before_command(const Command& command, const CommandHeader* group) = 0;
  /// The command, or a script that it has run, has flushed these databases.
  virtual void on_flush(SpaceMask databases) = 0;

 protected:
  ~CommandObserver() = default;
};

struct KvOptions {
  std::uint8_t service = 1;
  /// What all entries may weigh: each its bytes, rounded up to 16, and 24 more. What would go
  /// beyond is refused (kNoSpace). Memory is reserved for this limit; see MemoryLimit.
  std::uint64_t limit_bytes = std::uint64_t{4} << 30;
  MachineClock clock = nullptr;  // for KvStatus::replica_time only
};

/// This is one class because the engine sees a service through three wide interfaces, whose methods
/// all work on the same table and executors.
class KvService : public OwnedService, public OnDemandState, public MemoryLimit {
 public:
  explicit KvService(const KvOptions& options);

  const char* name() const override { return "kv"; }
  /// Footprint keys are key hashes; their top 8 bits are the key class.
  void footprint(std::span<const std::byte> body, Footprint& footprint) const override;
  void execute(std::span<const Command> commands, Replies& replies) override;

  void route(std::span<const Command> commands, std::span<Route> routes) const override;
  bool list_classes(const Command& command, std::vector<std::uint32_t>& classes) const override;
  void set_owners(std::uint32_t owners) override;
  void execute_owned(std::uint32_t owner, std::span<const Command> commands,
                     Replies& replies) override;
  bool divides(const Command& command) const override;
  void execute_part(std::uint32_t owner, const Command& command, const KeyClasses& classes,
                    Replies& replies) override;
  void merge(const Command& command, std::span<const PartAnswer> parts,
             Replies& replies) const override;
  bool make_inverse(std::uint32_t owner, const Command& command,
                    std::vector<std::byte>& inverse) override;
  void apply_inverse(std::uint32_t owner, std::span<const std::byte> inverse) override {
    owners_[owner]->undo_log().roll_back(inverse);
  }
  void release_inverse(std::uint32_t owner, std::span<const std::byte> inverse) override {
    owners_[owner]->undo_log().release(inverse);
  }
  std::optional<RouteGuess> guess_route(const Command& command,
                                        std::vector<std::uint32_t>& classes) const override;
  bool execute_guessed(std::uint32_t owner, const Command& command,
                       std::span<const KeyClasses> classes, Replies& replies) override {
    return owners_[owner]->execute_guessed(command, classes, replies);
  }
  std::string name_of_command(std::span<const std::byte> body) const override;
  void use_hash_tags() override;
  TaggedService* tagged() override { return &tag_placer_; }
  bool hold(const KeyClasses& classes) override;
  bool prepare_split(const KeyClasses& kept) override;
  KeyClasses needs(const Command& command) const override;
  bool spreads(const Command& command) const override;
  std::uint64_t room() const override {
    return static_cast<std::uint64_t>(std::max<std::int64_t>(local_limit() - total_weight(), 0));
  }
  std::uint64_t unfreed_bytes() const override {
    return static_cast<std::uint64_t>(garbage_weight(table_));
  }
  ClassStorage* class_storage() override { return &class_storage_; }
  const OutputReceiver* output_receiver() const override { return &hub_receiver_; }
  CombinationObserver* combination_observer() override { return &combinations_; }
  SegmentChanges changes() const;
  /// Null ends the observation.
  void set_observer(CommandObserver* observer) { observer_ = observer; }
  const KvTable& table() const { return table_; }

  MemoryLimit* memory_limit() override { return this; }
  std::uint64_t reserved_bytes() const override {
    return static_cast<std::uint64_t>(table_.reserved());
  }
  std::uint64_t used_bytes() const override { return weight(); }
  void set_limit(std::uint64_t bytes) override {
    table_.set_limit(static_cast<std::int64_t>(bytes));
  }
  bool has_room_for(std::span<const AtomicCommand> group,
                    std::uint16_t feature_level) const override;
  bool allows_overdraft() const override { return table_.clocks().main().eviction.evicts(); }
  void begin_overdraft() override;
  bool make_repayment(std::span<const AtomicCommand> write, std::vector<std::byte>& body) override;
  bool can_free_space() const override;

  OnDemandState* on_demand() override { return this; }
  bool by_class() const override { return false; }
  bool needed_first(SegmentId segment) const override {
    return table_.segments().get(segment).kind == KvSegmentKind::kClock;
  }
  std::uint64_t weight() const override { return static_cast<std::uint64_t>(total_weight()); }
  std::uint64_t refusals() const override;
  Status on_class_installed(std::uint32_t key_class, std::span<const SegmentId> segments) override;
  bool classes_of(const Command& command, std::vector<std::uint32_t>& classes) const override;
  void begin_on_demand(std::uint64_t weight) override;
  void execute_again(std::span<const Command> commands, const KeyClasses& classes,
                     Replies& replies) override;
  bool moves_on(const Command& command) const override;
  void tidy(const KeyClasses& classes, bool again) override;
  Status on_class_fetched(std::uint32_t key_class, std::span<const SegmentId> segments) override;
  void forget(const KeyClasses& classes) override {
    set_weight(total_weight() - table_.remove(classes));
  }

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

 protected:
  // EntityEngine executes other commands on a store of its own.
  KvTable& table() { return table_; }
  const KeyClasses& held() const { return held_; }
  KvExecutor& executor(std::uint32_t owner) { return *owners_[owner]; }
  std::int64_t local_limit() const { return std::min(table_.limit(), table_.reserved()); }

 private:
  void execute_observed(std::span<const Command> commands, Replies& replies);
  std::int64_t total_weight() const;
  void set_weight(std::int64_t weight);

  const KvOptions options_;
  KvTable table_;
  redis::lua::ScriptCopies script_copies_{table_.directory()};
  KeyClasses held_;
  CommandObserver* observer_ = nullptr;
  redis::HubReceiver hub_receiver_{table_, held_};
  Overdraft overdraft_{table_, hub_receiver_, options_.service};
  KvCombinations combinations_{options_.service};
  std::vector<std::unique_ptr<KvExecutor>> owners_;
  KvTagPlacer tag_placer_{table_, held_, owners_};
  KvClassStorage class_storage_{table_, held_, owners_};
};

}  // namespace annulus::statemachine::kv
