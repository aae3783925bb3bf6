// Authenticates, and optionally encrypts, every datagram of a device. It lies below the links, and
// is left out where a cluster has no secret. docs/internals/authentication.md has the design.
//
// receive() returns only datagrams that a holder of the secret sent to this address, each at most
// once, and Notices (envelope.h). It reads no clock and draws no random numbers. One core owns it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/auth/admission.h"
#include "dataplane/auth/refusals.h"

namespace annulus::dataplane {

struct AuthOptions {
  std::shared_ptr<const auth::SharedKeyring> keyring;
  std::uint64_t cluster = 0;
  /// It must be random and must never be used again, or nonces would repeat.
  auth::Salt salt{};
  /// Whether datagrams are encrypted when they are sent. Both kinds are accepted in any case.
  bool encrypt = false;
  /// How many decrypted datagrams the owner may hold at once. Memory is touched as it is used.
  std::uint32_t buffers = 4'096;
  std::uint32_t senders_max = 4'096;
};

class AuthenticatedTransport final : public Transport {
 public:
  /// Verifying a datagram of an unknown sender takes a key derivation. Challenges and other
  /// datagrams each get one per interval, and may save up for a burst.
  static constexpr Nanos kDerivationInterval = 10 * kMicrosecond;
  static constexpr Nanos kDerivationBurst = 128;

  AuthenticatedTransport(std::unique_ptr<Transport> device, const AuthOptions& options);

  std::uint32_t receive(Nanos now, std::span<RxFrame> frames) override;
  void transmit(Nanos now, std::span<TxFrame> frames) override;
  Nanos flush(Nanos now) override;
  bool authenticates() const override { return true; }
  Status join(const Endpoint& group) override;
  void mute_groups(bool muted) override { device_->mute_groups(muted); }

  bool transmit_queue_full() const override { return device_->transmit_queue_full(); }
  std::uint32_t receive_queue_frames() const override { return device_->receive_queue_frames(); }
  Endpoint endpoint() const override { return endpoint_; }
  std::uint32_t frame_bytes_max() const override {
    return device_->frame_bytes_max() - kEnvelopeBytes;
  }
  int wait_descriptor() const override { return device_->wait_descriptor(); }
  void touch_memory(std::uint32_t frames, std::uint64_t bytes) override;
  std::unique_ptr<Transport> make_sender() override;
  void register_counters(Registry& registry, const std::string& node) const override;

  const AuthCounters& auth_counters() const { return auth_counters_; }
  /// How many datagrams wait for their senders to answer a challenge.
  std::size_t waiting() const { return admission_.waiting(); }

 private:
  /// A token bucket for key derivations.
  class Budget {
   public:
    bool take(Nanos now) {
      spent_until_ = std::max(spent_until_, now - kDerivationBurst * kDerivationInterval);
      if (spent_until_ + kDerivationInterval > now) return false;
      spent_until_ += kDerivationInterval;
      return true;
    }

   private:
    Nanos spent_until_ = INT64_MIN;
  };

  bool open(RxFrame& datagram, Nanos now);
  const auth::PacketKey* key_for(const RxFrame& datagram, const auth::Envelope& envelope,
                                 auth::Sender* sender, Nanos now);
  bool unwrap(const auth::PacketKey& key, const auth::Envelope& envelope, RxFrame& datagram,
              Nanos now);
  bool drop(AuthCounter cause) {
    auth_counters_[cause].add();
    return false;
  }
  std::uint32_t take_ready(std::span<RxFrame> frames);
  std::uint8_t envelope_type() const {
    return encrypt_ ? auth::kEncryptedType : auth::kAuthenticatedType;
  }

  AuthCounters auth_counters_;
  auth::DerivedKey unknown_key_;  // For the datagram in hand, if its sender is not admitted.
  const std::unique_ptr<Transport> device_;
  const std::shared_ptr<const auth::SharedKeyring> keyring_;
  const Endpoint endpoint_;
  const bool encrypt_;
  bool has_senders_ = false;
  std::vector<Endpoint> groups_;
  // The roles of a DPDK port share a multicast's memory, so nothing is decrypted in place.
  BufferPool decrypted_;
  std::vector<RxFrame> ready_;  // Datagrams that have waited, and notices.
  auth::KeySchedule keys_;
  auth::Sealer sealer_;
  auth::Admission admission_;
  auth::Refusals refusals_;
  Budget challenge_budget_;
  Budget datagram_budget_;
};

}  // namespace annulus::dataplane
