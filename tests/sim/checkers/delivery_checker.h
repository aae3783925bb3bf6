// Watches what the learners deliver and records the decided order. All learners must deliver the
// same values in the same order, omit none that concerns them, and deliver only submitted values
// that have a majority of votes.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "consensus/learner/delivery.h"
#include "consensus/membership/membership.h"
#include "dataplane/clock.h"
#include "node/simulation/world/failure.h"
#include "tests/sim/checkers/proposal_ledger.h"

namespace annulus::sim {

class DeliveryChecker {
 public:
  /// A value of the decided order, with all its bytes.
  struct Chosen {
    bool known = false;
    consensus::Value value;
    std::string bytes;
    Nanos first_delivered = kNever;
  };

  /// All arguments outlive it.
  DeliveryChecker(const consensus::Configuration& configuration, const ProposalLedger& proposals,
                  Failure& failure);

  /// Sets the partitions that each learner holds in the end. Until its worker has dropped the
  /// others, a learner delivers their values too.
  void set_divided(const std::vector<consensus::PartitionMask>& held) { divided_ = held; }
  /// The learner need not deliver anything more, as it crashed or cannot get a state.
  void set_absent_learner(std::uint32_t learner) { absent_learner_[learner] = true; }
  /// The learner has started again without a state, and must deliver everything once more.
  void set_restarted_learner(std::uint32_t learner);

  /// A replica continues from a checkpoint of `instance`. It must not have delivered more.
  void on_root_delivered(std::uint32_t learner, consensus::Instance instance);
  /// A learner hands a value to execution.
  void on_delivery(Nanos now, std::uint32_t learner, const consensus::Delivery& delivery);

  /// At the end: every learner delivered every chosen value that concerns it, up to the last one
  /// that any learner delivered.
  void check_complete();

  /// The order is indexed by instance. No-ops and values that no learner wanted are not known.
  const std::vector<Chosen>& order() const { return order_; }
  void count(std::map<std::string, std::uint64_t>& counters) const;

 private:
  void check_proposed(const consensus::Delivery& delivery);
  void count_reorders();

  const consensus::Configuration& configuration_;  // of the bootstrap
  const ProposalLedger& proposals_;
  Failure& failure_;
  std::vector<bool> absent_learner_;
  std::vector<consensus::PartitionMask> divided_;
  std::vector<Chosen> order_;
  std::vector<std::vector<bool>> delivered_by_;      // by learner and instance
  std::vector<consensus::Instance> last_delivered_;  // by learner
  std::map<consensus::ValueId, std::uint64_t> places_;
  std::map<std::pair<consensus::NodeId, std::uint64_t>, std::uint64_t> highest_;
  std::uint64_t delivered_ = 0;
  std::uint64_t masked_ = 0;
  std::uint64_t repeated_ = 0;
  std::uint64_t reordered_ = 0;
};

}  // namespace annulus::sim
