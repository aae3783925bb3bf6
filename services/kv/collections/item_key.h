// Builds the key of an item from a short head and a name. An ordinary one needs no allocation.
#pragma once

#include <array>
#include <cstddef>
#include <cstring>
#include <string>
#include <string_view>

#include "services/kv/joined_text.h"

namespace annulus::statemachine::kv {

class ItemKey {  // NOLINT(cppcoreguidelines-pro-type-member-init): only what was written is read
 public:
  static constexpr std::size_t kHeadBytesMax = 16;

  ItemKey() {}  // NOLINT(modernize-use-equals-default): `ItemKey()` would then clear the array
  ItemKey(const ItemKey&) = delete;
  ItemKey& operator=(const ItemKey&) = delete;

  /// The caller writes the head here, and passes its end to finish().
  char* head() { return short_.data(); }
  /// The result is valid until the next change.
  std::string_view finish(char* head_end, std::string_view name) {
    const auto head_bytes = static_cast<std::size_t>(head_end - head());
    if (head_bytes + name.size() > short_.size()) {
      return text_ = long_.assign(head(), head_bytes).append(name);
    }
    copy_text(head_end, name);
    return text_ = {head(), head_bytes + name.size()};
  }
  /// It is empty until finish() is called.
  std::string_view text() const { return text_; }

 private:
  std::array<char, 128> short_;
  std::string long_;
  std::string_view text_;
};

}  // namespace annulus::statemachine::kv
