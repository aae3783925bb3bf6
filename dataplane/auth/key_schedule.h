// Derives the key of each sender from the cluster's secret, as
// HKDF-SHA-256(secret, salt: cluster id, info: label, sender's address, sender's salt).
// It follows changes of the keyring. One core owns it.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "dataplane/auth/envelope.h"
#include "dataplane/auth/keyring.h"

namespace annulus::dataplane::auth {

/// One start of a sender.
struct SenderName {
  Endpoint endpoint;
  Salt salt{};

  bool operator==(const SenderName&) const = default;
};

/// A sender's key under one secret.
struct DerivedKey {
  PacketKey key;
  /// The generation of the keyring that the key was derived from. It is 0 while there is no key.
  std::uint32_t generation = 0;
};

class KeySchedule {
 public:
  /// A slot is a position in the keyring.
  static constexpr std::size_t kSlots = 2;
  static constexpr std::size_t kCurrentSlot = 0;

  KeySchedule(std::shared_ptr<const SharedKeyring> keyring, std::uint64_t cluster)
      : keyring_(std::move(keyring)), cluster_(cluster) {
    reload();
  }

  /// A schedule of the same keyring and cluster, for another core.
  KeySchedule clone() const { return {keyring_, cluster_}; }

  /// Takes over a changed keyring. Slots keep their meaning until the next call.
  void refresh() {
    if (keyring_->generation() != generation_) reload();
  }
  std::uint16_t current_id() const { return slots_[kCurrentSlot].id; }
  std::optional<std::size_t> slot_of(std::uint16_t id) const;

  /// Returns the key in `cache`, which belongs to this slot and sender, and derives it if needed.
  const PacketKey& key(std::size_t slot, const SenderName& sender, DerivedKey& cache) {
    if (cache.generation != generation_) derive(slot, sender, cache);
    return cache.key;
  }

 private:
  struct Slot {
    std::uint16_t id;
    Hkdf hkdf;
  };

  void reload();
  void derive(std::size_t slot, const SenderName& sender, DerivedKey& cache);

  const std::shared_ptr<const SharedKeyring> keyring_;
  const u64le cluster_;
  std::uint32_t generation_ = 0;
  std::vector<Slot> slots_;
};

}  // namespace annulus::dataplane::auth
