#include "dataplane/auth/key_schedule.h"

namespace annulus::dataplane::auth {

void KeySchedule::reload() {
  generation_ = keyring_->generation();
  const Keyring keyring = keyring_->load();
  const ByteSpan cluster = std::as_bytes(std::span(&cluster_, 1));
  slots_.clear();
  slots_.push_back({key_id(keyring.current), Hkdf(keyring.current, cluster)});
  if (keyring.spare) slots_.push_back({key_id(*keyring.spare), Hkdf(*keyring.spare, cluster)});
}

std::optional<std::size_t> KeySchedule::slot_of(std::uint16_t id) const {
  for (std::size_t slot = 0; slot < slots_.size(); ++slot) {
    if (slots_[slot].id == id) return slot;
  }
  return std::nullopt;
}

void KeySchedule::derive(std::size_t slot, const SenderName& sender, DerivedKey& cache) {
  struct Info {
    std::array<char, 16> label;
    u32le address;
    u16le port;
    Salt salt;
  };
  const Info info{{"annulus packets"}, sender.endpoint.address, sender.endpoint.port, sender.salt};
  cache.key.set(slots_[slot].hkdf.derive(std::as_bytes(std::span(&info, 1))));
  cache.generation = generation_;
}

}  // namespace annulus::dataplane::auth
