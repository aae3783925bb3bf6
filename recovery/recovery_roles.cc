#include "recovery/recovery_roles.h"

#include <algorithm>
#include <utility>

#include "recovery/range_fetcher.h"
#include "recovery/range_source.h"
#include "recovery/relearner.h"
#include "recovery/store/checkpointer.h"

namespace annulus::recovery {
namespace {

using consensus::DeliveryKind;
using consensus::Instance;
using consensus::message;
using consensus::MessageType;

class RecoveryRoles final : public consensus::ReplicaRecovery {
 public:
  RecoveryRoles(const Setting& setting, CheckpointStore* store)
      : setting_(setting), store_(store), source_(setting), fetcher_(setting) {
    if (store == nullptr) return;
    checkpointer_.emplace(setting.configuration, setting.exchange.parts(), *store);
    consensus::Relearning& relearning = setting.exchange.relearning();
    if (relearning.through == Instance{}) return;
    relearner_.emplace(setting.configuration, setting.self, relearning, setting.pool);
  }

  Instance restored() const override {
    if (store_ == nullptr) return {};
    return std::max(store_->held(), setting_.exchange.relearning().through);
  }

  consensus::OrderMark restored_mark() const override {
    if (store_ == nullptr) return {};
    const consensus::Relearning& old = setting_.exchange.relearning();
    const consensus::OrderMark stored = store_->held_mark();
    return stored.below > old.through ? stored
                                      : consensus::OrderMark{old.through + 1, old.through_hash};
  }

  bool owes_checkpoint() const override { return checkpointer_ && checkpointer_->owed(); }

  bool on_message(const consensus::Received& in, Nanos now) override {
    switch (in.type) {
      case MessageType::kHold:
        if (checkpointer_) checkpointer_->on_hold(message<consensus::Hold>(in.frame), now);
        return true;
      case MessageType::kValue:
        if (relearner_ && relearner_->contradicted_by(in)) setting_.check->on_other_value(in, now);
        return relearner_ && relearner_->on_value(in, now);
      case MessageType::kTrimmed:
        if (relearner_) relearner_->on_trimmed(message<consensus::Trimmed>(in.frame));
        return false;
      default:
        const consensus::NodeId sender{in.frame.header->sender.get()};
        return setting_.configuration.learner_index(sender) && on_peer(in, now);
    }
  }

  Nanos tick(std::optional<Instance> position, Nanos now, consensus::Effects& effects,
             bool heard) override {
    // These two first: they count on room for what they send.
    if (relearner_) relearner_->tick(now, effects);
    const bool fetched = fetcher_.tick(position, now, effects, heard);
    if (checkpointer_ && !position) checkpointer_->on_fetching();
    if (checkpointer_ && setting_.check->plausible()) {
      store_->note(setting_.check->history().mark());
      checkpointer_->tick(position.value_or(Instance{}), now, effects);
    }
    if (source_.tick(position, now, effects) || fetched) {
      owes_position_ = true;
      return now;
    }
    return std::min({source_.deadline(), fetcher_.deadline(),
                     checkpointer_ ? checkpointer_->deadline() : kNever,
                     relearner_ ? relearner_->deadline() : kNever});
  }

  std::optional<DeliveryKind> for_worker(Nanos now) override {
    if (std::exchange(owes_position_, false)) return DeliveryKind::kPosition;
    if (!checkpointer_ || !checkpointer_->wants_copy()) return {};
    if (!setting_.check->may_copy_state()) return {};
    if (setting_.exchange.standing() != consensus::StateExchange::Standing::kWhole) return {};
    checkpointer_->begun(now);
    return DeliveryKind::kSaveState;
  }

  void add_counters(dataplane::Registry& registry, const std::string& node) override {
    registry.add(node, "range_source", source_.counters());
    registry.add(node, "range_fetcher", fetcher_.counters());
    if (!checkpointer_) return;
    registry.add(node, "checkpoint", checkpointer_->counters());
    store_->add_counters(registry, node);
  }

 private:
  template <typename Message>
  static bool of_range(const consensus::Received& in) {
    return (message<Message>(in.frame).image & consensus::kRangeImage) != 0;
  }

  bool on_peer(const consensus::Received& in, Nanos now) {
    if (in.type == MessageType::kRangeAsk) {
      source_.on_ask(in, now);
    } else if (in.type == MessageType::kRangeOffer) {
      fetcher_.on_offer(in, now);
    } else if (in.type == MessageType::kStatePull && of_range<consensus::StatePull>(in)) {
      source_.on_pull(in, now);
    } else if (in.type == MessageType::kStateChunk && of_range<consensus::StateChunk>(in)) {
      fetcher_.on_chunk(in, now);
    } else {
      return false;
    }
    return true;
  }

  const Setting setting_;
  CheckpointStore* const store_;
  RangeSource source_;
  RangeFetcher fetcher_;
  std::optional<Checkpointer> checkpointer_;  // of a replica with a disk
  std::optional<Relearner> relearner_;        // of one whose worker wants older values
  bool owes_position_ = false;                // the worker waits to be as far as a range
};

}  // namespace

consensus::ReplicaRecovery::Maker recovery_roles(CheckpointStore* checkpoints) {
  return [checkpoints](const consensus::ReplicaRecovery::Setting& setting) {
    return std::make_unique<RecoveryRoles>(setting, checkpoints);
  };
}

}  // namespace annulus::recovery
