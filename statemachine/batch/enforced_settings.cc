#include "statemachine/batch/enforced_settings.h"

namespace annulus::statemachine {

const SettingsPage* SettingsPage::parse(std::span<const std::byte> body) {
  if (body.size() != sizeof(SettingsPage)) return nullptr;
  const auto* const page = reinterpret_cast<const SettingsPage*>(body.data());
  const bool is_valid = page->kind == SystemCommand::kSettings && page->number < kPagesMax &&
                        page->zero == 0 && page->version != 0;
  return is_valid ? page : nullptr;
}

void EnforcedSettings::take(const SettingsPage& page) {
  while (pages_.size() <= page.number) {
    pages_.push_back({.number = static_cast<std::uint8_t>(pages_.size())});
  }
  if (page.version.get() > pages_[page.number].version.get()) pages_[page.number] = page;
}

bool EnforcedSettings::restore(const SettingsPage& page) {
  if (page.number != pages_.size() || page.number >= SettingsPage::kPagesMax) return false;
  pages_.push_back(page);
  return true;
}

}  // namespace annulus::statemachine
