#include "dataplane/auth/keyring.h"

#include <algorithm>
#include <charconv>
#include <sstream>

namespace annulus::dataplane::auth {
namespace {

std::optional<Secret> parse_secret(std::string_view digits) {
  Secret secret{};
  if (digits.size() != 2 * secret.size()) return std::nullopt;
  for (std::size_t i = 0; i < secret.size(); ++i) {
    const char* const pair = digits.data() + 2 * i;
    std::uint8_t value = 0;
    if (std::from_chars(pair, pair + 2, value, 16).ptr != pair + 2) return std::nullopt;
    secret[i] = std::byte{value};
  }
  return secret;
}

const char* spare_role(const Keyring& keyring) {
  return keyring.spare_is_previous ? "previous" : "next";
}

}  // namespace

std::uint16_t key_id(const Secret& secret) {
  constexpr std::string_view kLabel = "annulus key id";
  const Digest digest = Hmac(secret).of(std::as_bytes(std::span(kLabel)));
  return static_cast<std::uint16_t>(std::to_integer<unsigned>(digest[0]) << 8U |
                                    std::to_integer<unsigned>(digest[1]));
}

std::string key_name(std::uint16_t id) {
  return to_hex(std::array{static_cast<std::byte>(id >> 8U), static_cast<std::byte>(id)});
}

Result<Keyring> parse_keyring(std::string_view text) {
  Keyring keyring;
  bool has_current = false;
  std::istringstream lines{std::string(text)};
  std::string line;
  for (int number = 1; std::getline(lines, line); ++number) {
    std::istringstream words(line.substr(0, line.find('#')));
    std::string role;
    std::string digits;
    std::string more;
    if (!(words >> role)) continue;
    words >> digits >> more;
    const std::string where = "line " + std::to_string(number);
    const std::optional<Secret> secret = parse_secret(digits);
    if (!secret || !more.empty() || (role != "current" && role != "next" && role != "previous")) {
      return Error{where + " is not 'current', 'next' or 'previous' and 64 hexadecimal digits"};
    }
    if (role == "current" ? has_current : keyring.spare.has_value()) {
      return Error{where + " is one key too many: there is one current key, and at most one other"};
    }
    if (role == "current") {
      keyring.current = *secret;
      has_current = true;
    } else {
      keyring.spare = secret;
      keyring.spare_is_previous = role == "previous";
    }
  }
  if (!has_current) return Error{"it has no current key"};
  if (keyring.spare && key_id(*keyring.spare) == key_id(keyring.current)) {
    return Error{"its two keys have the same id"};
  }
  return keyring;
}

std::string format_keyring(const Keyring& keyring) {
  const auto line = [](const std::string& role, const Secret& secret) {
    return role + " " + to_hex(secret) + "  # key " + key_name(key_id(secret)) + "\n";
  };
  return "# The secret of an Annulus cluster. Whoever can read it can control the cluster.\n" +
         line("current", keyring.current) +
         (keyring.spare ? line(spare_role(keyring), *keyring.spare) : "");
}

std::string describe(const Keyring& keyring) {
  std::string text = "current key " + key_name(key_id(keyring.current));
  if (!keyring.spare) return text;
  return text + ", " + spare_role(keyring) + " key " + key_name(key_id(*keyring.spare));
}

}  // namespace annulus::dataplane::auth
