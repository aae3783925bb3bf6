#include "proxy/protocol/users/user.h"

#include <openssl/crypto.h>
#include <openssl/sha.h>

#include <algorithm>
#include <array>
#include <utility>

namespace annulus::proxy {

User User::with_all_rights(std::string_view password) {
  User user{.name = std::string(kDefaultUser),
            .grant = kOwnGrant,
            .login_grant = kOwnLoginGrant,
            .is_enabled = true,
            .needs_no_password = password.empty()};
  if (!password.empty()) user.password_hashes.push_back(hash_password(password));
  user.set_permissions(acl::Permissions::decode("+@all ~* &*"));
  return user;
}

bool User::accepts(std::string_view password) const {
  const std::string given = hash_password(password);
  const auto is_given = [&given](const std::string& hash) {
    return hash.size() == given.size() &&
           CRYPTO_memcmp(hash.data(), given.data(), given.size()) == 0;
  };
  return is_enabled && (needs_no_password || std::ranges::any_of(password_hashes, is_given));
}

void User::set_permissions(acl::Permissions new_permissions) {
  permissions = std::move(new_permissions);
  encoded_permissions = permissions.encode();
  is_unrestricted = permissions.is_unrestricted();
}

std::string hash_password(std::string_view password) {
  std::array<unsigned char, SHA256_DIGEST_LENGTH> digest{};
  SHA256(reinterpret_cast<const unsigned char*>(password.data()), password.size(), digest.data());
  return to_hex({reinterpret_cast<const char*>(digest.data()), digest.size()});
}

std::string to_hex(std::string_view bytes) {
  constexpr std::string_view kDigits = "0123456789abcdef";
  std::string text;
  for (const char c : bytes) {
    const auto byte = static_cast<unsigned char>(c);
    text.append({kDigits[byte / 16], kDigits[byte % 16]});
  }
  return text;
}

}  // namespace annulus::proxy
