// SHA-1, by which Redis names scripts. It is no protection against texts that were made to collide.
#pragma once

#include <array>
#include <string_view>

namespace annulus::statemachine::kv::redis::lua {

/// In hexadecimal digits of lower case.
struct Digest {
  std::array<char, 40> digits{};

  std::string_view text() const { return {digits.data(), digits.size()}; }
};

Digest sha1(std::string_view bytes);

}  // namespace annulus::statemachine::kv::redis::lua
