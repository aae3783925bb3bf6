// The part of the proxies' settings that every replica enforces, so that it holds also for a client
// that has not heard of a change. A proxy marks each command with the number of the grant under
// which it has admitted the command, and replicas refuse the commands of revoked grants. They also
// decide which outputs a write has, whatever its sender has asked for.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/batch.h"

namespace annulus::statemachine {

/// The command was not executed, because its grant is revoked.
constexpr CommandStatus kGrantRevoked{90};

/// The body of a SystemCommand::kSettings. It replaces the page with the same number if that has a
/// lower version. So pages may be repeated, and may come from several proxies in any order.
struct SettingsPage {
  static constexpr std::uint32_t kGrants = 4'096;  // A page fits the smallest value.
  static constexpr std::uint32_t kPagesMax = 65'536 / kGrants;

  /// Returns null unless `body` is a valid page.
  static const SettingsPage* parse(std::span<const std::byte> body);

  SystemCommand kind = SystemCommand::kSettings;
  std::uint8_t number = 0;
  // Only page 0 is asked for these two. `outputs` is for the OutputReceiver of `service`.
  std::uint8_t service = 0;
  std::uint8_t zero = 0;
  u32le outputs{};
  u64le version{};                                  // It is not 0.
  std::array<std::uint8_t, kGrants / 8> revoked{};  // a bit for each grant, from the lowest one
};
static_assert(sizeof(SettingsPage) == 528 && alignof(SettingsPage) == 1);

/// It is part of the EngineState.
class EnforcedSettings {
 public:
  void take(const SettingsPage& page);

  /// It is false in a cluster that has never revoked a grant or asked for outputs.
  bool is_in_use() const { return !pages_.empty(); }
  /// Grant 0 is that of a command without one.
  bool is_revoked(std::uint16_t grant) const {
    const std::size_t page = grant / SettingsPage::kGrants;
    const std::size_t bit = grant % SettingsPage::kGrants;
    return grant != 0 && page < pages_.size() &&
           (pages_[page].revoked[bit / 8] >> bit % 8 & 1) != 0;
  }
  // These two need is_in_use().
  std::uint8_t service() const { return pages_.front().service; }
  std::uint32_t outputs() const { return pages_.front().outputs; }

  /// A page that has never come has the version 0.
  std::span<const SettingsPage> pages() const { return pages_; }
  /// Appends one of the pages() that were saved. Returns false if it cannot be the next one.
  bool restore(const SettingsPage& page);

 private:
  std::vector<SettingsPage> pages_;
};

}  // namespace annulus::statemachine
