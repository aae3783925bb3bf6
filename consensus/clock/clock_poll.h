// Reads the calendar clocks of all acceptors in rounds, and says what time a majority of them vouch
// for. Each question also tells the acceptor how far its clock is off, so that it can report that.
// Like OrderWatch it counts rounds instead of time, so that a pause of this process is not mistaken
// for silence of the acceptors.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <utility>

#include "consensus/clock/host_clock.h"
#include "consensus/clock/majority_time.h"
#include "consensus/proposer/client_role.h"

namespace annulus::consensus {

class ClockPoll final : public ClientRole {
 public:
  static constexpr Nanos kInterval = 250 * kMillisecond;
  /// While it hurries, it also repeats the questions this often within a round.
  static constexpr Nanos kHurriedInterval = 20 * kMillisecond;
  /// A reading no longer counts once this many rounds have begun after it.
  static constexpr std::uint64_t kRoundsValid = 4;
  /// Readings that are older than this are left out of recent_time().
  static constexpr Nanos kRecentAgeMax = kSecond;

  /// `host` must outlive it.
  explicit ClockPoll(const HostClock& host) : host_(host) {}

  void on_configuration(const Configuration& members) override;
  bool on_frame(const Received& in) override;
  Nanos poll(Nanos now, Effects& effects) override;

  void set_hurried(bool is_hurried) { is_hurried_ = is_hurried; }
  /// Sets the base of the cluster's calendar time, against which skew is measured.
  void set_cluster_base(std::int64_t base) { cluster_base_ = base; }
  /// Sets how far the owner's service is ahead of that time. It counts as skew.
  void set_lead(std::int64_t lead_ms) { lead_ms_ = lead_ms; }
  /// Returns true if a coordinator has asked for a tick since the last call.
  bool take_tick_request() { return std::exchange(is_tick_requested_, false); }

  MajorityTime time() const { return time_since(0); }
  /// Unlike time(), it uses no reading from before a pause of this process.
  MajorityTime recent_time() const {
    return time_since(host_.steady_us() - kRecentAgeMax / kMicrosecond);
  }
  /// It rises whenever time() may have changed.
  std::uint64_t version() const { return version_; }
  bool has_acceptors() const { return count_ != 0; }

 private:
  struct Witness {
    Member member{};
    ClockRange reading{};
    std::int64_t asked_at_us = -1;
    std::uint64_t expires_in_round = 0;
  };

  std::span<const Witness> witnesses() const { return std::span(witnesses_).first(count_); }
  MajorityTime time_since(std::int64_t asked_at_us) const;
  bool is_valid(const Witness& witness) const { return round_ < witness.expires_in_round; }

  const HostClock& host_;
  std::array<Witness, kAcceptorsMax> witnesses_{};
  std::size_t count_ = 0;
  std::optional<std::int64_t> cluster_base_;
  std::int64_t lead_ms_ = 0;
  bool is_tick_requested_ = false;
  bool is_hurried_ = false;
  Nanos round_at_ = 0;
  Nanos repeat_at_ = 0;
  std::uint64_t round_ = 0;
  std::uint64_t version_ = 0;
};

}  // namespace annulus::consensus
