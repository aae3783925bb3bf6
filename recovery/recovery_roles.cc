#include "recovery/recovery_roles.h"

#include "recovery/store/checkpointer.h"

namespace annulus::recovery {
namespace {

using consensus::Instance;

class RecoveryRoles final : public consensus::ReplicaRecovery {
 public:
  RecoveryRoles(const Setting& setting, CheckpointStore& store)
      : check_(setting.check),
        store_(store),
        checkpointer_(setting.configuration, setting.exchange.parts(), store) {}

  Instance restored() const override { return store_.held(); }
  consensus::OrderMark restored_mark() const override { return store_.held_mark(); }
  bool owes_checkpoint() const override { return checkpointer_.owed(); }

  void on_hold(const consensus::Hold& wanted, Nanos now) override {
    checkpointer_.on_hold(wanted, now);
  }

  Nanos tick(std::optional<Instance> position, Nanos now, consensus::Effects& effects) override {
    if (!position) checkpointer_.on_fetching();
    if (check_.plausible()) {
      store_.note(check_.history().mark());
      checkpointer_.tick(position.value_or(Instance{}), now, effects);
    }
    return checkpointer_.deadline();
  }

  bool begin_checkpoint(Nanos now) override {
    if (!checkpointer_.wants_copy() || !check_.may_copy_state()) return false;
    checkpointer_.begun(now);
    return true;
  }

  void add_counters(dataplane::Registry& registry, const std::string& node) override {
    registry.add(node, "checkpoint", checkpointer_.counters());
    store_.add_counters(registry, node);
  }

 private:
  const consensus::HistoryCheck& check_;
  CheckpointStore& store_;
  Checkpointer checkpointer_;
};

}  // namespace

consensus::ReplicaRecovery::Maker recovery_roles(CheckpointStore* checkpoints) {
  if (checkpoints == nullptr) return {};
  return [checkpoints](const consensus::ReplicaRecovery::Setting& setting) {
    return std::make_unique<RecoveryRoles>(setting, *checkpoints);
  };
}

}  // namespace annulus::recovery
