// Looks up in an acceptor's memory or log the last decided value of another acceptor, its anchor.
// Running hashes can be compared only once both have got equally far, and by then the one that was
// behind would have taken the other's values. An anchor shows a fork before that. Pure; the
// acceptor's node owns it.
#pragma once

#include <array>

#include "consensus/acceptor/acceptor.h"
#include "consensus/wire/check_messages.h"

namespace annulus::consensus {

class HistoryWitness {
 public:
  explicit HistoryWitness(const Acceptor& acceptor) : acceptor_(acceptor) {}

  /// The acceptor's own anchor.
  Anchor own() const;
  /// May ask for a read of the log, and then has a verdict when it is asked again.
  AnchorVerdict check(const Anchor& anchor, Nanos now, Effects& effects);
  void on_read(const LogValue& value);

 private:
  struct Read {
    Instance instance{};
    Nanos asked_at = 0;
    bool done = false;
    bool lost = false;  // The log is damaged there.
    std::uint64_t content_hash = 0;
  };

  const Acceptor& acceptor_;
  std::array<Read, kAcceptorsMax> reads_{};
  std::uint32_t next_read_ = 0;
};

}  // namespace annulus::consensus
