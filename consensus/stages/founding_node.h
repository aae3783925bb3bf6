// The stage that runs at the address of an acceptor with an empty disk, until its Founding has a
// verdict. Its owner then makes the log, and gives the transport to an AcceptorNode.
#pragma once

#include <optional>
#include <vector>

#include "consensus/membership/founding.h"
#include "consensus/wire/port.h"
#include "dataplane/stage.h"

namespace annulus::consensus {

struct FoundingNodeOptions {
  PortIdentity identity;  // without a node id, because the acceptor has none yet
  FoundingOptions founding;
  /// Whom it asks. Acceptors that have joined later may be the only ones that run.
  std::vector<Endpoint> acceptors;
  /// Where the cluster's order begins. The state of a restored backup, which ends just below it,
  /// does not show that the cluster has run.
  Instance first = kFirstInstance;
};

class FoundingNode final : public dataplane::Stage {
 public:
  /// The members and the transport outlive it.
  FoundingNode(FoundingNodeOptions options, const Configuration& initial_members,
               dataplane::Transport& transport, Nanos now);

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "founding"; }

  const Founding& founding() const { return founding_; }
  /// A node whose data keeps the cluster from being created at present.
  std::optional<Endpoint> node_with_data(Nanos now) const;

 private:
  void on_ask(const Received& in, Nanos now);
  void on_answer(const Received& in, Nanos now);

  const FoundingNodeOptions options_;
  Founding founding_;
  Port port_;
  Effects effects_;
  Nanos ask_at_ = 0;
  Endpoint node_with_data_;
  Nanos has_data_until_ = 0;
};

}  // namespace annulus::consensus
