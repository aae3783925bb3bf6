// Stores and loads the key-value service one key class at a time. Outside its segments a class has
// its clock and its shared counts of changes. A write across classes is stored as the calls that it
// made on the table, so that repeating them also repeats the counts of changes and the sweeps.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "services/kv/table/kv_table.h"
#include "services/kv_service/kv_executor.h"
#include "statemachine/class_storage.h"

namespace annulus::statemachine::kv {

class KvClassStorage final : public ClassStorage {
 public:
  /// The arguments are members of the service, and outlive this object.
  KvClassStorage(KvTable& table, const KeyClasses& held,
                 const std::vector<std::unique_ptr<KvExecutor>>& owners)
      : table_(table), held_(held), owners_(owners) {}

  /// A class that is not held has no clock here, although Service::hashes() covers the clock in
  /// kClockClass on every replica.
  ClassSummary summarize(std::uint32_t key_class, std::vector<std::byte>* extra) const override;
  Status load_class(std::uint32_t owner, std::uint32_t key_class,
                    std::span<const SegmentId> segments, std::span<const std::byte> extra) override;
  /// It may also be called for a write within one class that ended with kNoSpace. A kMove is the
  /// only such write with an effect: it raises a shared count.
  void record_effects(std::uint32_t owner, const Command& command, CommandStatus status,
                      const KeyClasses& classes, EffectSink& effects) override;
  bool apply_effect(std::uint32_t owner, std::uint32_t key_class,
                    std::span<const std::byte> effect) override;
  bool free_some(std::uint32_t key_class) override;

 private:
  KvTable& table_;
  const KeyClasses& held_;
  const std::vector<std::unique_ptr<KvExecutor>>& owners_;
};

}  // namespace annulus::statemachine::kv
