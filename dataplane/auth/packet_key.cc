// PacketKey of cipher.h. x86-64 uses intel-ipsec-mb, because OpenSSL and libsodium take about three
// times as long for a packet, or more. aarch64 lacks it, and gets the same AES-GCM from OpenSSL.
#if defined(__x86_64__)
#include <intel-ipsec-mb.h>
#else
#include <openssl/crypto.h>
#include <openssl/evp.h>
#endif

#include <algorithm>

#include "dataplane/auth/cipher.h"
#include "dataplane/auth/octets.h"

namespace annulus::dataplane::auth {

#if defined(__x86_64__)

namespace {

/// The parts of a packet up to this size are copied together. For a jumbo frame, the copy would
/// cost more than the calls that it saves.
constexpr std::size_t kJoinedBytesMax = 2'048;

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

Status PacketKey::check_support() {
  if (gcm_functions() == nullptr) {
    return Error{
        "this CPU lacks the AES-NI and PCLMULQDQ instructions, which a cluster secret needs; in a "
        "virtual machine, choose a CPU model that has them"};
  }
  return {};
}

const char* PacketKey::library() { return "libIPSec_MB"; }

void PacketKey::set(const Digest& key) {
  static_assert(sizeof(gcm_key_data) <= sizeof tables_ && alignof(gcm_key_data) <= 64);
  CHECK(gcm_functions() != nullptr);
  IMB_AES256_GCM_PRE(gcm_functions(), key.data(), reinterpret_cast<gcm_key_data*>(tables_.data()));
}

Tag PacketKey::authenticate(const Nonce& nonce, ByteSpan first, ByteSpan second) const {
  // One call is a fifth faster than the four below, and gives the same tag. Each call also stores
  // into a global of the library, whose cache line all threads then compete for.
  if (second.empty()) return encrypt(nonce, first, {}, nullptr);
  if (first.size() + second.size() <= kJoinedBytesMax) {
    std::array<std::byte, kJoinedBytesMax> joined;
    std::ranges::copy(second, std::ranges::copy(first, joined.begin()).out);
    return encrypt(nonce, ByteSpan(joined).first(first.size() + second.size()), {}, nullptr);
  }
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

Tag PacketKey::encrypt(const Nonce& nonce, ByteSpan header, ByteSpan text, std::byte* out) const {
  gcm_context_data context;
  Tag tag{};
  IMB_AES256_GCM_ENC(gcm_functions(), key_data(tables_), &context, octets(out), octets(text.data()),
                     text.size(), octets(nonce.data()), octets(header.data()), header.size(),
                     octets(tag.data()), tag.size());
  return tag;
}

bool PacketKey::decrypt(const Nonce& nonce, ByteSpan header, ByteSpan text, const Tag& tag,
                        std::byte* out) const {
  // The library writes no tag if it refuses an argument, and a forged packet may carry zeros.
  CHECK(out != nullptr);
  gcm_context_data context;
  Tag right{};
  IMB_AES256_GCM_DEC(gcm_functions(), key_data(tables_), &context, octets(out), octets(text.data()),
                     text.size(), octets(nonce.data()), octets(header.data()), header.size(),
                     octets(right.data()), right.size());
  return equal_in_constant_time(right, tag);
}

#else

namespace {

enum class Direction : std::uint8_t { kDecrypt = 0, kEncrypt = 1 };  // as OpenSSL numbers them

/// Null if OpenSSL does not offer it. The search is slow, so all keys share its result.
const EVP_CIPHER* gcm_algorithm() {
  static const EVP_CIPHER* const kAlgorithm = EVP_CIPHER_fetch(nullptr, "AES-256-GCM", nullptr);
  return kAlgorithm;
}

/// Begins a packet under the key that the context has.
void begin_packet(EVP_CIPHER_CTX* context, const Nonce& nonce, Direction direction) {
  CHECK(EVP_CipherInit_ex2(context, nullptr, nullptr, octets(nonce.data()),
                           static_cast<int>(direction), nullptr) == 1);
}

/// Encrypts or decrypts `bytes` into `out`. If `out` is null, they only count for the tag.
void add_to_packet(EVP_CIPHER_CTX* context, ByteSpan bytes, std::byte* out) {
  if (bytes.empty()) return;
  int written = 0;
  CHECK(EVP_CipherUpdate(context, octets(out), &written, octets(bytes.data()),
                         static_cast<int>(bytes.size())) == 1);
}

/// Returns false if a decrypted packet does not have the tag that was set. GCM writes nothing here.
bool end_packet(EVP_CIPHER_CTX* context) {
  std::uint8_t unused = 0;
  int written = 0;
  return EVP_CipherFinal_ex(context, &unused, &written) == 1;
}

Tag end_with_tag(EVP_CIPHER_CTX* context) {
  Tag tag{};
  CHECK(end_packet(context) &&
        EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, sizeof tag, tag.data()) == 1);
  return tag;
}

}  // namespace

Status PacketKey::check_support() {
  if (gcm_algorithm() != nullptr) return {};
  return Error{std::string(OpenSSL_version(OPENSSL_VERSION)) +
               " offers no AES-256-GCM, which a cluster secret needs; check the providers in "
               "openssl.cnf"};
}

const char* PacketKey::library() { return "libcrypto"; }

void PacketKey::set(const Digest& key) {
  const bool is_new = context_ == nullptr;
  if (is_new) context_ = {EVP_CIPHER_CTX_new(), &EVP_CIPHER_CTX_free};
  CHECK(context_ != nullptr && gcm_algorithm() != nullptr);
  // Naming the algorithm again would make OpenSSL allocate again.
  CHECK(EVP_EncryptInit_ex2(context_.get(), is_new ? gcm_algorithm() : nullptr, octets(key.data()),
                            nullptr, nullptr) == 1);
}

Tag PacketKey::authenticate(const Nonce& nonce, ByteSpan first, ByteSpan second) const {
  begin_packet(context_.get(), nonce, Direction::kEncrypt);
  add_to_packet(context_.get(), first, nullptr);
  add_to_packet(context_.get(), second, nullptr);
  return end_with_tag(context_.get());
}

Tag PacketKey::encrypt(const Nonce& nonce, ByteSpan header, ByteSpan text, std::byte* out) const {
  begin_packet(context_.get(), nonce, Direction::kEncrypt);
  add_to_packet(context_.get(), header, nullptr);
  add_to_packet(context_.get(), text, out);
  return end_with_tag(context_.get());
}

bool PacketKey::decrypt(const Nonce& nonce, ByteSpan header, ByteSpan text, const Tag& tag,
                        std::byte* out) const {
  CHECK(out != nullptr);
  begin_packet(context_.get(), nonce, Direction::kDecrypt);
  add_to_packet(context_.get(), header, nullptr);
  add_to_packet(context_.get(), text, out);
  Tag expected = tag;  // OpenSSL takes no pointer to a constant.
  CHECK(EVP_CIPHER_CTX_ctrl(context_.get(), EVP_CTRL_AEAD_SET_TAG, sizeof expected,
                            expected.data()) == 1);
  return end_packet(context_.get());
}

#endif

}  // namespace annulus::dataplane::auth
