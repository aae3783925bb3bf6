// Lets scripts run, and commands pass ticks, while the key-value store is being loaded.
#pragma once

#include <memory>
#include <vector>

#include "services/kv_service/kv_executor.h"
#include "statemachine/execution/loading/load_support.h"

namespace annulus::statemachine::kv {

class KvLoadSupport final : public LoadSupport {
 public:
  /// The arguments outlive it.
  KvLoadSupport(KvTable& table, const KeyClasses& held,
                const std::vector<std::unique_ptr<KvExecutor>>& executors)
      : table_(table), held_(held), executors_(executors) {}

  void list_first_classes(std::vector<std::uint32_t>& classes) const override;
  void begin_replay(std::uint32_t key_class, std::uint64_t weight) override {
    table_.index().begin_load(key_class, static_cast<std::int64_t>(weight));
  }
  void end_replay(std::uint32_t owner, std::uint32_t key_class) override {
    table_.index().end_load(executors_[owner]->owner(), key_class);
  }
  bool can_run_on_partial_state(Bytes body) const override;
  void limit_to(std::uint32_t owner, PartialState* state) override {
    executors_[owner]->limit_to(state);
  }
  bool is_report(std::span<const AtomicCommand> parts, bool is_group) const override;
  bool is_tick(Bytes body) const override;
  bool is_effect_of_tick(Bytes effect) const override;
  bool ignores_clock(Bytes body) const override;
  bool is_changed_by_ticks(std::uint32_t key_class) const override;

 private:
  KvTable& table_;
  const KeyClasses& held_;
  const std::vector<std::unique_ptr<KvExecutor>>& executors_;
};

}  // namespace annulus::statemachine::kv
