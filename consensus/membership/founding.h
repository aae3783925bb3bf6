// Decides whether an acceptor with an empty disk is a founder of its cluster, or has to join as a
// new member. docs/internals/founding.md explains why that is safe.
// Pure; a FoundingNode owns it.
#pragma once

#include <array>
#include <cstdint>
#include <optional>

#include "consensus/ring.h"
#include "consensus/wire/founding_messages.h"

namespace annulus::consensus {

struct FoundingOptions {
  NodeId self = kNoNode;  // one of the initial acceptors
  /// A random number other than 0. It must be durable already, and must be erased before the
  /// acceptor first votes.
  std::uint64_t token = 0;
  std::uint64_t settings = 0;  // Founders ignore each other unless this is equal.
  /// False if the caller knows that the cluster has existed. It may still be a late founder.
  bool may_create = true;
  /// It reports being empty only after hearing of no data for so long. A node that has data asks
  /// for the history several times a second.
  Nanos quiet_period = kSecond;
  /// A majority of the founders that has agreed for so long goes on without the others. Then only
  /// `may_create` keeps one that has lost its disk from founding again with one of those.
  std::optional<Nanos> majority_waits = {};
};

class Founding {
 public:
  enum class Verdict : std::uint8_t {
    kWait,
    kFounder,  // The acceptor stores founders(), and then votes under its initial id.
    kJoin,
  };

  Founding(const FoundingOptions& options, const Configuration& initial_members, Nanos now);

  void on_answer(const FoundingAnswer& answer, Nanos now);
  /// An acceptor of the cluster has answered without a list of founders.
  void on_cluster_exists();
  /// Some node has data of this cluster.
  void on_data(Nanos now) { quiet_from_ = now + options_.quiet_period; }
  /// Creates the cluster if the answers allow it.
  void tick(Nanos now);

  /// What to tell another empty acceptor, if anything.
  std::optional<FoundingAnswer> answer(Nanos now) const;
  /// It changes only once.
  Verdict verdict() const { return verdict_; }
  const Founders& founders() const { return founders_; }
  /// The founders that have not reported an empty disk lately. If all have, these are the ones that
  /// have not heard all others.
  AcceptorSet awaited(Nanos now) const;

 private:
  struct Report {
    Founders founders{};
    Nanos recent_until = 0;
  };

  bool reports_empty(Nanos now) const;
  AcceptorSet disagreeing() const;

  const FoundingOptions options_;
  const std::uint32_t count_;
  const std::uint32_t self_;
  Founders founders_{};
  std::array<Report, kAcceptorsMax> reports_{};
  Nanos quiet_from_;
  Nanos majority_since_ = kNever;
  Verdict verdict_ = Verdict::kWait;
};

}  // namespace annulus::consensus
