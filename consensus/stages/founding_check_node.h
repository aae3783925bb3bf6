// The stage that runs at the address of an acceptor that is to bootstrap, until its FoundingCheck
// has a verdict. Its owner polls it in place of the AcceptorNode, which cannot vote meanwhile.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "consensus/membership/founding_check.h"
#include "consensus/wire/port.h"
#include "dataplane/stage.h"

namespace annulus::consensus {

struct FoundingCheckNodeOptions {
  PortIdentity identity;
  std::uint32_t value_bytes_max = 65'536;
  bool has_log = true;
  /// All other acceptors. Those that have joined later may be the only ones that run.
  std::vector<Endpoint> acceptors;
};

class FoundingCheckNode final : public dataplane::Stage {
 public:
  /// The members and the transport outlive it.
  FoundingCheckNode(FoundingCheckNodeOptions options, const Configuration& initial_members,
                    dataplane::Transport& transport, Nanos now);

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "founding"; }

  FoundingCheck& check() { return check_; }
  /// The first node that was heard to have data.
  const std::optional<Endpoint>& node_with_data() const { return node_with_data_; }

 private:
  void on_ask(const Received& in, Nanos now);

  const FoundingCheckNodeOptions options_;
  FoundingCheck check_;
  Port port_;
  Effects effects_;
  Nanos ask_at_ = 0;
  std::optional<Endpoint> node_with_data_;
};

}  // namespace annulus::consensus
