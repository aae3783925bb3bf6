// Stands for the workers and clients of one replica. It keeps proposing values and reading, and
// checks that each read follows every value that any replica had delivered when the read began.
#pragma once

#include <cstdint>

#include "consensus/learner/delivery.h"
#include "consensus/learner/local_reads.h"
#include "dataplane/stage.h"
#include "node/simulation/world/failure.h"
#include "node/simulation/world/rng.h"

namespace annulus::sim {

/// What the probes of a cluster share.
struct OrderLedger {
  Failure& failure;
  dataplane::Slice payload;  // of every value
  consensus::Instance delivered_last{};
};

class OrderProbe final : public dataplane::Stage {
 public:
  /// `ledger` outlives it.
  OrderProbe(std::uint32_t server, const dataplane::Endpoint& replica, OrderLedger& ledger, Rng rng)
      : server_(server), ledger_(ledger), rng_(rng), local_reads_(replica) {}

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "probe"; }

  /// Sends no read before `time`.
  void rest_until(Nanos time) { read_at_ = time; }
  /// The value that the latest answered read had to follow.
  consensus::Instance read_last() const { return read_last_; }
  std::uint64_t reads_answered() const { return reads_answered_; }
  bool has_input_for_replica() const { return proposals_.size() + channel_.reads.size() != 0; }

  dataplane::SpscRing<consensus::Delivery>& deliveries() { return deliveries_; }
  dataplane::SpscRing<consensus::Proposal>& proposals() { return proposals_; }
  consensus::LocalReads& local_reads() { return local_reads_; }

 private:
  void take(const consensus::Delivery& delivery);
  void propose();

  const std::uint32_t server_;
  OrderLedger& ledger_;
  Rng rng_;
  dataplane::SpscRing<consensus::Delivery> deliveries_{1'024};
  dataplane::SpscRing<consensus::Proposal> proposals_{2};
  consensus::LocalReads local_reads_;
  consensus::LocalReads::Channel& channel_ = *local_reads_.connect({});
  consensus::Instance delivered_last_{};
  consensus::Instance read_last_{};
  std::uint64_t reads_answered_ = 0;
  std::uint64_t proposed_ = 0;
  Nanos read_at_ = 0;
  Nanos propose_at_ = 0;
};

}  // namespace annulus::sim
