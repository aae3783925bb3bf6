#include "services/lua/sha1.h"

#include <openssl/sha.h>

namespace annulus::statemachine::kv::redis::lua {

// The EVP calls that replace these allocate memory, and fail if openssl.cnf disables SHA-1. A
// script must give the same result on every replica, so it needs calls that cannot fail.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"
Digest sha1(std::string_view bytes) {
  SHA_CTX context;
  std::array<unsigned char, SHA_DIGEST_LENGTH> sum{};
  SHA1_Init(&context);
  SHA1_Update(&context, bytes.data(), bytes.size());
  SHA1_Final(sum.data(), &context);
  Digest digest;
  for (std::size_t i = 0; i < digest.digits.size(); ++i) {
    digest.digits[i] = "0123456789abcdef"[i % 2 == 0 ? sum[i / 2] >> 4U : sum[i / 2] & 0xfU];
  }
  return digest;
}
#pragma GCC diagnostic pop

}  // namespace annulus::statemachine::kv::redis::lua
