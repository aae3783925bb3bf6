// Sends decided values to standbys, as far as their links have room. Nothing ever waits for it.
// Every acceptor has one, and so has every standby, for the standbys of the other groups. The core
// of the node's network stage owns it.
#pragma once

#include <array>

#include "consensus/side_role.h"
#include "consensus/wire/standby_messages.h"

namespace annulus::consensus {

constexpr std::uint32_t kStandbysMax = 16;

/// The decided values that a node can send to a standby.
class DecidedValues {
 public:
  enum class Lookup : std::uint8_t { kFound, kReading, kBusy };

  /// The range of its values, with the ballot that names the coordinator.
  virtual Decided held() const = 0;
  /// Fills in `read` for an instance of held(), or arranges for StandbyFeed::on_read() to get it.
  virtual Lookup find(LogValue& read) = 0;
  /// It should keep the values from here on, as far as that costs the cluster nothing.
  virtual void keep_from(Instance /*from*/) {}

 protected:
  ~DecidedValues() = default;
};

class StandbyFeed final : public SideRole {
 public:
  /// `values` and `transport` outlive it.
  StandbyFeed(DecidedValues& values, const dataplane::Transport& transport)
      : values_(values), transport_(transport) {}

  bool on_frame(const Received& in, Nanos now, Effects& effects) override;
  Nanos deadline() const override {
    return streams_ == 0 || values_.held().below == sent_below_ ? kNever : send_at_;
  }
  /// Call it once deadline() has passed. It sends no more than `effects` has room for.
  void send(Nanos now, Effects& effects);
  /// Returns false unless the value was read for a standby. `effects` has room for one step.
  bool on_read(const LogValue& read, Effects& effects);

 private:
  struct Standby {
    Endpoint address;
    Nanos heard_at = 0;
    Instance lacks{};
    std::uint64_t stream = 0;  // It is 0 while nothing is sent.
    Instance next{};
    Instance below{};
    std::uint32_t reads = 0;  // that the log has not answered yet
  };

  void set_stream(Standby& standby, std::uint64_t stream);
  void end_silent_streams(Nanos now);
  void send_next(Standby& standby, Effects& effects);
  void send_value(const LogValue& read, Effects& effects) const;

  DecidedValues& values_;
  const dataplane::Transport& transport_;
  std::array<Standby, kStandbysMax> standbys_{};
  std::uint32_t streams_ = 0;
  Instance sent_below_{};  // All streams have got this far.
  Nanos send_at_ = 0;
};

}  // namespace annulus::consensus
