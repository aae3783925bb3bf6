// The decided values of an acceptor, as its StandbyFeed finds them in memory or in the log.
#pragma once

#include "consensus/acceptor/acceptor.h"
#include "consensus/standby/standby_feed.h"

namespace annulus::consensus {

class LoggedValues final : public DecidedValues {
 public:
  /// The acceptor and the log outlive it. Without a log, it holds nothing.
  LoggedValues(const Acceptor& acceptor, AcceptorLog* log) : acceptor_(acceptor), log_(log) {}

  Decided held() const override {
    const Instance below = acceptor_.window().chosen_below();
    return {acceptor_.promised(), log_ != nullptr ? std::min(log_->kept_from(), below) : below,
            below};
  }
  Lookup find(LogValue& read) override {
    const InstanceWindow::Slot& slot = acceptor_.window().slot(read.wanted.instance);
    if (!slot.has_accepted(read.wanted.instance) || !slot.in_memory()) {
      return log_->read(read.wanted) ? Lookup::kReading : Lookup::kBusy;
    }
    read.value = slot.held.value();
    read.bytes = slot.held.bytes();
    return Lookup::kFound;
  }
  void keep_from(Instance from) override {
    if (log_ != nullptr) log_->keep_for_standbys(from);
  }

 private:
  const Acceptor& acceptor_;
  AcceptorLog* const log_;
};

}  // namespace annulus::consensus
