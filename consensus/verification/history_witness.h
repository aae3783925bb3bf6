// An acceptor's part in the comparison of histories. It runs the node's HistoryCheck and its
// CopyCheck, and answers those of other nodes. Acceptors also look up each other's last decided
// value, the *anchor*. Running hashes can be compared only once both have got equally far, and by
// then the one that was behind would have taken the other's values. An anchor shows a fork before
// that.
#pragma once

#include <array>
#include <optional>

#include "consensus/acceptor/acceptor.h"
#include "consensus/side_role.h"
#include "consensus/verification/copy_check.h"
#include "consensus/verification/history_check.h"
#include "consensus/wire/founding_messages.h"

namespace annulus::consensus {

class HistoryWitness final : public SideRole {
 public:
  static constexpr std::uint32_t kFramesPerTickMax = 4;

  /// The arguments outlive it. `log` may be null.
  HistoryWitness(const Configuration& members, Acceptor& acceptor, AcceptorLog* log);

  void set_founders(const Founders& founders) { founders_ = founders; }
  HistoryCheck& check() { return check_; }
  const HistoryCheck& check() const { return check_; }
  const CopyCheck& copy_check() const { return copy_check_; }
  /// Whether both checks allow the acceptor to take part.
  bool confirmed() const { return check_.confirmed() && !copy_check_.waits(); }

  /// A node with a log calls it first for every frame, even before its history is confirmed. It
  /// returns false if the sender has another history.
  bool admits(const Received& in, bool is_member, Nanos now, Effects& effects);
  /// It only claims the frames that admits() has dealt with.
  bool on_frame(const Received& in, Nanos /*now*/, Effects& /*effects*/) override {
    return in.type == MessageType::kHistoryAsk || in.type == MessageType::kHistoryAnswer;
  }
  /// Call it in every turn, with room for kFramesPerTickMax frames to each acceptor.
  void tick(NodeId self, Nanos now, Effects& effects) {
    check_.tick(self, now >= deadline() ? own_anchor() : Anchor{}, now, effects);
    if (copy_check_.waits()) tick_copy_check(self, now, effects);
  }
  Nanos deadline() const override { return std::min(check_.deadline(), copy_check_.deadline()); }
  void on_read(const LogValue& value);

 private:
  struct Read {
    Instance instance{};
    Nanos asked_at = 0;
    bool done = false;
    bool lost = false;  // The log is damaged there.
    std::uint64_t content_hash = 0;
  };

  void tick_copy_check(NodeId self, Nanos now, Effects& effects);
  void on_ask(const Received& in, Nanos now, Effects& effects);
  Anchor own_anchor() const;
  /// It may start a read of the log, and then has a verdict when it is asked again.
  AnchorVerdict look_up(const Anchor& anchor, Nanos now, Effects& effects);

  const Configuration& members_;
  Acceptor& acceptor_;
  AcceptorLog* const log_;
  HistoryCheck check_;
  CopyCheck copy_check_;
  std::optional<Founders> founders_;
  std::array<Read, kAcceptorsMax> reads_{};
  std::uint32_t next_read_ = 0;
};

}  // namespace annulus::consensus
