#include "dataplane/auth/cipher.h"

#include <intel-ipsec-mb.h>
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <sys/random.h>

#include <cstdint>
#include <string_view>

namespace annulus::dataplane::auth {
namespace {

const std::uint8_t* octets(const std::byte* bytes) {
  return reinterpret_cast<const std::uint8_t*>(bytes);
}
std::uint8_t* octets(std::byte* bytes) { return reinterpret_cast<std::uint8_t*>(bytes); }

/// The library's functions for this CPU, or null. They keep no state, so all threads share them.
IMB_MGR* gcm_functions() {
  static IMB_MGR* const kManager = []() -> IMB_MGR* {
    if (!__builtin_cpu_supports("aes") || !__builtin_cpu_supports("pclmul")) return nullptr;
    IMB_MGR* const manager = alloc_mb_mgr(0);
    CHECK(manager != nullptr);
    init_mb_mgr_auto(manager, nullptr);
    CHECK(imb_get_errno(manager) == 0);
    return manager;
  }();
  return kManager;
}

const gcm_key_data* key_data(ByteSpan tables) {
  return reinterpret_cast<const gcm_key_data*>(tables.data());
}

}  // namespace

Status check_cipher() {
  if (gcm_functions() != nullptr) return {};
  return Error{
      "this CPU lacks the AES-NI and PCLMULQDQ instructions, which a cluster secret needs; in a "
      "virtual machine, choose a CPU model that has them"};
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

Hmac::Hmac(ByteSpan key) : context_(nullptr, &EVP_MAC_CTX_free) {
  EVP_MAC* const algorithm = EVP_MAC_fetch(nullptr, "HMAC", nullptr);
  CHECK(algorithm != nullptr);
  context_.reset(EVP_MAC_CTX_new(algorithm));
  EVP_MAC_free(algorithm);
  std::string digest = "SHA256";
  const std::array parameters = {
      OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, digest.data(), 0),
      OSSL_PARAM_construct_end()};
  CHECK(context_ != nullptr &&
        EVP_MAC_init(context_.get(), octets(key.data()), key.size(), parameters.data()) == 1);
}

Digest Hmac::of(ByteSpan first, ByteSpan second) {
  Digest digest{};
  std::size_t written = 0;
  CHECK(EVP_MAC_init(context_.get(), nullptr, 0, nullptr) == 1 &&
        EVP_MAC_update(context_.get(), octets(first.data()), first.size()) == 1 &&
        EVP_MAC_update(context_.get(), octets(second.data()), second.size()) == 1 &&
        EVP_MAC_final(context_.get(), octets(digest.data()), &written, digest.size()) == 1);
  return digest;
}

Digest Hkdf::derive(ByteSpan info) {
  constexpr std::array kFirstBlock = {std::byte{1}};
  return expander_.of(info, kFirstBlock);
}

void PacketKey::set(const Digest& key) {
  static_assert(sizeof(gcm_key_data) <= sizeof tables_ && alignof(gcm_key_data) <= 64);
  CHECK(gcm_functions() != nullptr);
  IMB_AES256_GCM_PRE(gcm_functions(), key.data(), reinterpret_cast<gcm_key_data*>(tables_.data()));
}

Tag PacketKey::authenticate(const Nonce& nonce, ByteSpan first, ByteSpan second) const {
  // One call is a fifth faster than the four below, and gives the same tag.
  if (second.empty()) return encrypt(nonce, first, {});
  IMB_MGR* const gcm = gcm_functions();
  const gcm_key_data* const key = key_data(tables_);
  gcm_context_data context;
  Tag tag{};
  IMB_AES256_GMAC_INIT(gcm, key, &context, octets(nonce.data()), nonce.size());
  IMB_AES256_GMAC_UPDATE(gcm, key, &context, octets(first.data()), first.size());
  IMB_AES256_GMAC_UPDATE(gcm, key, &context, octets(second.data()), second.size());
  IMB_AES256_GMAC_FINALIZE(gcm, key, &context, octets(tag.data()), tag.size());
  return tag;
}

Tag PacketKey::encrypt(const Nonce& nonce, ByteSpan header, std::span<std::byte> text) const {
  gcm_context_data context;
  Tag tag{};
  IMB_AES256_GCM_ENC(gcm_functions(), key_data(tables_), &context, octets(text.data()),
                     octets(text.data()), text.size(), octets(nonce.data()), octets(header.data()),
                     header.size(), octets(tag.data()), tag.size());
  return tag;
}

Tag PacketKey::decrypt(const Nonce& nonce, ByteSpan header, ByteSpan text, std::byte* out) const {
  // The library writes no tag if it refuses an argument, and a forged packet may carry zeros.
  CHECK(out != nullptr);
  gcm_context_data context;
  Tag tag{};
  IMB_AES256_GCM_DEC(gcm_functions(), key_data(tables_), &context, octets(out), octets(text.data()),
                     text.size(), octets(nonce.data()), octets(header.data()), header.size(),
                     octets(tag.data()), tag.size());
  return tag;
}

}  // namespace annulus::dataplane::auth
