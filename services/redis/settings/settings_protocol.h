// How proxies keep their common settings, such as the users, in the replicated state. The replicas
// store them as one text with a version, and never interpret it. A proxy changes them by reading
// the text, editing it, and writing it back if the version is still the same.
#pragma once

#include <cstdint>
#include <string_view>

#include "dataplane/wire_int.h"

namespace annulus::statemachine::kv::redis {

constexpr std::size_t kSettingsBytesMax = 1'000'000;

/// Its argument is the version that the sender has, as a u64le. It answers a SettingsHead, and then
/// the text unless that version is the present one.
constexpr std::string_view kReadSettingsCommand = "settings-read";
/// Its arguments are the version that the sender has edited, and the new text. It answers a
/// SettingsHead with the new version, or nothing if the sender's version is not the present one.
constexpr std::string_view kWriteSettingsCommand = "settings-write";

struct SettingsHead {
  u64le version;  // 0 if no settings were ever written
  u16le feature_level;
};

/// The name in kInternalSpace of the key that holds them. A write raises the hint for that key.
std::string_view settings_key();

}  // namespace annulus::statemachine::kv::redis
