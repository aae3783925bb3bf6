// A coordinator whose acceptor has a log; the test says what is on disk.
#pragma once

#include "tests/support/coordinator_fixture.h"

namespace annulus::support {

constexpr std::uint64_t kPlenty = 1ull << 40;

class DurableCoordinatorTest : public CoordinatorTest {
 protected:
  void start_durable(std::uint32_t acceptors, const RecoveredAcceptor& recovered = {}) {
    configuration_ = configuration(acceptors);
    AcceptorOptions acceptor_options;
    CoordinatorOptions options;
    acceptor_options.fragment_bytes = options.fragment_bytes = Frames::kFragment;
    acceptor_options.durable = true;
    acceptor_options.retain_bytes = retain_bytes_;
    acceptor_options.undecided_bytes =
        std::min(acceptor_options.undecided_bytes, retain_bytes_ / 2);
    acceptor_ = std::make_unique<Acceptor>(configuration_, 0, acceptor_options, pool_);
    acceptor_->restore(recovered);
    coordinator_ = std::make_unique<Coordinator>(configuration_, 0, options, *acceptor_, pool_);
    written(0);
  }
  void written(std::uint64_t number) {
    acceptor_->on_durable({.durable = number, .space = kPlenty}, now_, effects_);
    coordinator_->on_durable(now_, effects_);
  }
};

}  // namespace annulus::support
