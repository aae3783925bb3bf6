// The sending half of an authenticated transport: numbers each datagram, puts it into an envelope,
// and hands it to the device. All nonces under one salt come from one counter, which the
// sealers of several cores may share.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <vector>

#include "dataplane/auth/auth_counters.h"
#include "dataplane/auth/key_schedule.h"

namespace annulus::dataplane::auth {

class Sealer {
 public:
  /// The references must outlive this object.
  Sealer(Transport& device, KeySchedule& keys, const Salt& salt, AuthCounters& counters);
  /// Makes a sealer for another core, with the salt and the counter of `first`.
  Sealer(Transport& device, KeySchedule& keys, const Sealer& first, AuthCounters& counters);

  /// Seals the datagrams as `type`, and sends them. A multicast is sealed once for all receivers.
  void transmit(Nanos now, std::uint8_t type, std::span<TxFrame> datagrams);

  /// A number from which on all datagrams were sealed within the last `period`. It includes those
  /// of the last kMarkEvery if `period` is at least twice that.
  std::uint64_t first_number_within(Nanos period, Nanos now) const;
  static constexpr Nanos kMarkEvery = 250 * kMillisecond;
  /// Keeps first_number_within() up to date. transmit() does that too, so call this only if other
  /// sealers share the counter.
  void mark(Nanos now);

  const Salt& salt() const { return name_.salt; }

 private:
  static constexpr std::uint32_t kBurst = 128;
  /// No datagram from `number` on was sealed before `at`.
  struct Mark {
    Nanos at = 0;
    std::uint64_t number = 0;  // 0 if the mark is not set.
  };

  /// It only hands out numbers, and publishes no data.
  struct alignas(64) SharedCounter {
    std::atomic<std::uint64_t> next{1};
  };

  void seal(const PacketKey& key, std::uint8_t type, std::uint64_t number, TxFrame& datagram,
            std::span<std::byte> head);
  void flush(Nanos now);

  DerivedKey key_;
  Transport& device_;
  KeySchedule& keys_;
  AuthCounters& counters_;
  const SenderName name_;
  const std::uint32_t body_bytes_max_;
  std::shared_ptr<SharedCounter> numbers_ = std::make_shared<SharedCounter>();
  Mark older_;
  Mark newer_;
  std::vector<std::byte> heads_;  // The heads of burst_, one after the other.
  std::size_t heads_used_ = 0;
  std::uint32_t count_ = 0;
  std::array<TxFrame, kBurst> burst_;
};

}  // namespace annulus::dataplane::auth
