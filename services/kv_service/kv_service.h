// The key-value service, which routes and executes the commands of services/native/ and
// services/redis/ on a KvStore.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "services/kv/eviction/overdraft.h"
#include "services/kv/kv_store.h"
#include "services/kv/table/kv_tag_placer.h"
#include "services/kv_service/kv_executor.h"
#include "services/kv_service/kv_load_support.h"
#include "services/lua/script_copies.h"
#include "services/redis/combinations/kv_combinations.h"
#include "services/redis/pubsub/hub_receiver.h"
#include "services/redis/snapshots/snapshots.h"
#include "statemachine/batch/index_weight.h"
#include "statemachine/on_demand.h"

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

/// This is one class because the engine sees a service through wide interfaces, whose methods
/// all work on the same table and executors.
class KvService final : public KvStore, public OnDemandState, public IndexWeight {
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
  bool make_costly_inverse(std::uint32_t owner, const Command& command, InverseCost cost,
                           std::vector<std::byte>& inverse) override;
  void apply_inverse(std::uint32_t owner, std::span<const std::byte> inverse) override {
    executors_[owner]->undo_log().roll_back(inverse);
  }
  void release_inverse(std::uint32_t owner, std::span<const std::byte> inverse) override {
    executors_[owner]->undo_log().release(inverse);
  }
  std::optional<RouteGuess> guess_route(const Command& command,
                                        std::vector<std::uint32_t>& classes) const override;
  bool execute_guessed(std::uint32_t owner, const Command& command,
                       std::span<const KeyClasses> classes, Replies& replies) override {
    return executors_[owner]->execute_guessed(command, classes, replies);
  }
  std::string name_of_command(std::span<const std::byte> body) const override;
  void use_hash_tags() override;
  TaggedService* tagged() override { return &tag_placer_; }
  bool hold(const KeyClasses& classes) override;
  bool prepare_split(const KeyClasses& kept) override;
  KeyClasses needs(const Command& command) const override;
  bool spreads(const Command& command) const override;
  CommandBound bound_of(const Command& command) const override;
  bool takes_constant_time(const Command& command) const override;
  void record_effects(std::uint32_t owner, const Command& command, CommandStatus status,
                      const KeyClasses& classes, EffectSink& effects) override;
  ClassSummary summarize(std::uint32_t key_class, std::vector<std::byte>* extra) const override;
  LoadSupport* load_support() override { return &load_support_; }

  IndexWeight* index_weight() override { return this; }
  void count_by(Rules rules) override;
  std::uint64_t uncounted_bytes() const override;
  std::uint32_t index_growth(Bytes body) const override;
  const OutputReceiver* output_receiver() const override { return &hub_receiver_; }
  CombinationObserver* combination_observer() override { return &combinations_; }
  SegmentChanges changes() const;
  /// Null ends the observation.
  void set_observer(CommandObserver* observer) { observer_ = observer; }

  bool has_room_for(std::span<const AtomicCommand> group, Rules rules) const override;
  std::uint64_t room_for_credit(bool uses_headroom) const override;
  void reclaim(std::uint64_t added_bytes) override;
  bool allows_overdraft() const override { return table().clocks().main().eviction.evicts(); }
  void begin_overdraft() override;
  bool make_repayment(std::span<const AtomicCommand> write, std::vector<std::byte>& body) override;
  bool can_free_space() const override;

  OnDemandState* on_demand() override { return this; }
  bool by_class() const override { return false; }
  bool needed_first(SegmentId /*segment*/) const override { return false; }
  std::uint64_t weight() const override { return used_bytes(); }
  std::uint64_t refusals() const override { return KvStore::refusals(); }
  Status on_class_installed(std::uint32_t key_class, std::span<const SegmentId> segments) override;
  bool classes_of(const Command& command, std::vector<std::uint32_t>& classes) const override;
  void begin_on_demand(std::uint64_t weight) override;
  void execute_again(std::span<const Command> commands, const KeyClasses& classes,
                     Replies& replies) override;
  bool moves_on(const Command& command) const override;
  void tidy(const KeyClasses& classes, bool again) override;
  Status on_class_fetched(std::uint32_t, std::span<const SegmentId>) override { return {}; }
  void forget(const KeyClasses& /*classes*/) override {}

 private:
  void execute_observed(std::span<const Command> commands, Replies& replies, std::int64_t limit);

  const KvOptions options_;
  redis::lua::ScriptCopies script_copies_{table().directory()};
  CommandObserver* observer_ = nullptr;
  redis::HubReceiver hub_receiver_{table(), held()};
  Overdraft overdraft_{table(), hub_receiver_};
  KvCombinations combinations_{options_.service};
  std::vector<std::unique_ptr<KvExecutor>> executors_;
  KvLoadSupport load_support_{table(), held(), executors_};
  KvTagPlacer tag_placer_{table(), held(), owners()};
  /// It is destroyed first, because its threads use the rules that `tag_placer_` keeps.
  redis::Snapshots snapshots_{table().segments()};
};

}  // namespace annulus::statemachine::kv
