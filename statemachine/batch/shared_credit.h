// Lets all groups of replicas agree, without a message, on whether a write fits into each of them.
// Every group reports its room through the order, and every group subtracts the same bounds from
// all these reports. It is replicated state that is equal in all groups (docs/internals/groups.md).
// The sequencer's core owns it.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/batch/write_demand.h"

namespace annulus::statemachine {

/// What a group of replicas has offered for one service.
struct CreditOffer {
  // These two were in the CreditAccount when the group measured its room.
  u64le requests{};
  u64le spent{};
  u64le room{};
  u64le room_with_headroom{};
  /// It admits at most so much of its room before the next offer. Its own writes use that room
  /// meanwhile, so it may exceed its limit by this much. It is 0 until the first offer.
  u64le share{};

  std::uint64_t room_for(bool uses_headroom) const {
    return uses_headroom ? room_with_headroom : room;
  }
};

/// The body of SystemCommand::kCredit, which replicas propose without a session.
struct CreditReport {
  SystemCommand kind = SystemCommand::kCredit;
  std::uint8_t service = 0;
  u16le partitions{};
  u32le zero{};
  CreditOffer offer;

  /// Returns null unless the command is a well-formed report of a replica.
  static const CreditReport* parse(const Command& command);
};
static_assert(sizeof(CreditReport) == 48);

struct CreditAccount {
  std::uint8_t service = 0;
  u64le requests{};  // for new offers, by writes that have lacked credit
  u64le spent{};     // the sum of all charges
  std::array<CreditOffer, consensus::kPartitionsMax> offers{};

  /// What is left of an offer.
  std::uint64_t credit(const CreditOffer& offer, bool uses_headroom) const;
  /// Whether `holds(offer)` is true for the offer of any of these partitions.
  template <typename Holds>
  bool any_offer(consensus::PartitionMask partitions, const Holds& holds) const {
    for (std::size_t i = 0; i < offers.size(); ++i) {
      if ((raw(partitions) >> i & 1U) != 0 && holds(offers[i])) return true;
    }
    return false;
  }
};

/// Writes of one session that have lacked credit. Their client had sent them before the offers that
/// answer `request` were measured, so these offers may refuse them.
struct CreditWait {
  std::uint8_t service = 0;
  u64le session{};
  u64le sequence{};       // of the write that has lacked credit last
  u64le sequence_next{};  // It follows the last write that has arrived while that one waited.
  u64le request{};
  u64le bytes{};
  std::uint8_t requests = 0;  // that the write `sequence` has made, up to kRequestsMax
};
static_assert(sizeof(CreditAccount) == 657 && sizeof(CreditWait) == 42, "checkpoints hold them");

class SharedCredit {
 public:
  /// A further session takes the place of the oldest one, which then requests offers again.
  static constexpr std::size_t kWaitsMax = 1'024;
  /// Writes to other groups can use up each small offer before the write that has asked for it
  /// comes again. After so many requests, the group counts as full for that write.
  static constexpr std::uint8_t kRequestsMax = 8;

  enum class Verdict : std::uint8_t {
    kAdmitted,
    kWait,     // The write does not count in its session, and its client sends it again.
    kNoSpace,  // A group has had too little room since the write was sent.
  };

  /// Judges the next write of a session, and spends its charges if it is admitted.
  Verdict admit(const WriteName& write, std::span<const Charge> charges);
  /// Whether admit() would admit these charges.
  bool covers(std::span<const Charge> charges) const;
  void spend(const Charge& charge);
  /// Takes a write that has overtaken the write `sequence_next` of its session. Returns true if
  /// that one is still to come because of a wait for credit.
  bool hold_back(const WriteName& write, std::uint64_t sequence_next);
  void take(const CreditReport& report);
  /// Makes all offers for the service void, including those that are still on their way.
  void void_offers(std::uint8_t service);

  /// Returns null until the service has had a report or a request.
  const CreditAccount* find(std::uint8_t service) const;
  std::span<const CreditAccount> accounts() const { return accounts_; }
  std::span<const CreditWait> waits() const { return waits_; }
  /// These load a saved state, and return false if it is malformed.
  bool restore(const CreditAccount& account);
  bool restore(const CreditWait& wait);

 private:
  bool covers(const Charge& charge) const;
  CreditAccount& account_of(std::uint8_t service);
  Verdict wait_or_refuse(const WriteName& write, const Charge& charge);

  std::vector<CreditAccount> accounts_;
  std::vector<CreditWait> waits_;  // the oldest first
};

}  // namespace annulus::statemachine
