#include "dataplane/auth/cipher.h"

#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <sys/random.h>

#include <string_view>

#include "dataplane/auth/octets.h"

namespace annulus::dataplane::auth {
namespace {

/// The first vector of RFC 5869. Every key after the first reuses the context, so it is derived
/// twice.
bool derives_known_key() {
  std::array<std::byte, 22> secret{};
  std::array<std::byte, 13> salt{};
  std::array<std::byte, 10> info{};
  secret.fill(std::byte{0x0b});
  for (std::size_t i = 0; i < salt.size(); ++i) salt[i] = static_cast<std::byte>(i);
  for (std::size_t i = 0; i < info.size(); ++i) info[i] = static_cast<std::byte>(0xf0 + i);
  Hkdf hkdf(secret, salt);
  const Digest first = hkdf.derive(info);
  return to_hex(first) == "3cb25f25faacd57a90434f64d0362f2a2d2d0a90cf1a5a4c5db02d56ecc4c5bf" &&
         hkdf.derive(info) == first;
}

/// Test case 14 of the GCM specification.
bool seals_known_packet() {
  PacketKey key;
  key.set({});
  std::array<std::byte, 16> text{};
  return to_hex(key.encrypt({}, {}, text, text.data())) == "d0d1c8a799996bf0265b98b5d48ab919";
}

}  // namespace

Status check_cipher() {
  if (Status supported = PacketKey::check_support(); !supported) return supported;
  const std::string openssl = OpenSSL_version(OPENSSL_VERSION);
  EVP_MAC* const algorithm = EVP_MAC_fetch(nullptr, "HMAC", nullptr);
  if (algorithm == nullptr) {
    return Error{
        openssl +
        " offers no HMAC, which a cluster secret needs; check the providers in openssl.cnf"};
  }
  EVP_MAC_free(algorithm);
  if (!derives_known_key()) {
    return Error{openssl +
                 " derives a wrong key from a test vector, so this process could not talk to the "
                 "others; update the library libcrypto"};
  }
  if (!seals_known_packet()) {
    return Error{
        "AES-GCM gives a wrong result for a test vector, so this process could not talk to the "
        "others; update the library " +
        std::string(PacketKey::library())};
  }
  return {};
}

bool equal_in_constant_time(ByteSpan first, ByteSpan second) {
  return first.size() == second.size() &&
         CRYPTO_memcmp(first.data(), second.data(), first.size()) == 0;
}

void fill_random(std::span<std::byte> bytes) {
  CHECK(getrandom(bytes.data(), bytes.size(), 0) == static_cast<ssize_t>(bytes.size()));
}

std::string to_hex(ByteSpan bytes) {
  constexpr std::string_view kDigits = "0123456789abcdef";
  std::string text;
  for (const std::byte byte : bytes) {
    text += kDigits[std::to_integer<std::size_t>(byte) / 16];
    text += kDigits[std::to_integer<std::size_t>(byte) % 16];
  }
  return text;
}

Hmac::Hmac(ByteSpan key) : key_(key.begin(), key.end()), context_(nullptr, &EVP_MAC_CTX_free) {
  EVP_MAC* const algorithm = EVP_MAC_fetch(nullptr, "HMAC", nullptr);
  CHECK(algorithm != nullptr);
  context_.reset(EVP_MAC_CTX_new(algorithm));
  EVP_MAC_free(algorithm);
  std::string digest = "SHA256";
  const std::array parameters = {
      OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, digest.data(), 0),
      OSSL_PARAM_construct_end()};
  CHECK(!key_.empty() && context_ != nullptr &&
        EVP_MAC_CTX_set_params(context_.get(), parameters.data()) == 1);
}

Digest Hmac::of(ByteSpan first, ByteSpan second) {
  Digest digest{};
  std::size_t written = 0;
  // Without a key, EVP_MAC_init() of OpenSSL 3.0.0 to 3.0.2 succeeds but does not reset the
  // context.
  CHECK(EVP_MAC_init(context_.get(), octets(key_.data()), key_.size(), nullptr) == 1 &&
        EVP_MAC_update(context_.get(), octets(first.data()), first.size()) == 1 &&
        EVP_MAC_update(context_.get(), octets(second.data()), second.size()) == 1 &&
        EVP_MAC_final(context_.get(), octets(digest.data()), &written, digest.size()) == 1);
  return digest;
}

Digest Hkdf::derive(ByteSpan info) {
  constexpr std::array kFirstBlock = {std::byte{1}};
  return expander_.of(info, kFirstBlock);
}

}  // namespace annulus::dataplane::auth
