// The cryptographic primitives, as thin wrappers: AES-256-GCM for packets, and HMAC-SHA-256 for
// everything else. They are OpenSSL's, except that x86-64 takes AES-GCM from intel-ipsec-mb. No
// other file of the data plane calls those libraries directly.
#pragma once

#include <array>
#include <cstddef>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "dataplane/result.h"

struct evp_cipher_ctx_st;
struct evp_mac_ctx_st;

namespace annulus::dataplane::auth {

using ByteSpan = std::span<const std::byte>;
using Digest = std::array<std::byte, 32>;
using Nonce = std::array<std::byte, 12>;
using Tag = std::array<std::byte, 16>;

/// Fails if this CPU cannot run PacketKey, or if a library gets a known answer wrong.
Status check_cipher();

/// Compares in a time that depends only on the sizes.
bool equal_in_constant_time(ByteSpan first, ByteSpan second);

/// Fills `bytes` from the kernel's random generator.
void fill_random(std::span<std::byte> bytes);

std::string to_hex(ByteSpan bytes);

/// HMAC-SHA-256 under one key, which must not be empty. One thread.
class Hmac {
 public:
  explicit Hmac(ByteSpan key);

  /// The HMAC of `first` followed by `second`.
  Digest of(ByteSpan first, ByteSpan second = {});

 private:
  std::vector<std::byte> key_;
  std::unique_ptr<evp_mac_ctx_st, void (*)(evp_mac_ctx_st*)> context_;
};

/// HKDF-SHA-256 (RFC 5869) for keys of 32 bytes. The extraction is done once, so that each key
/// costs a single HMAC. One thread.
class Hkdf {
 public:
  Hkdf(ByteSpan secret, ByteSpan salt) : expander_(Hmac(salt).of(secret)) {}

  Digest derive(ByteSpan info);

 private:
  Hmac expander_;
};

/// An AES-256-GCM key with its precomputed tables. A nonce must never seal two different packets.
/// One thread.
class PacketKey {
 public:
  /// Fails if this machine cannot compute AES-GCM.
  static Status check_support();
  /// The name of the library that does the work.
  static const char* library();

  void set(const Digest& key);

  /// The tag of `first` followed by `second`, which stay readable (GMAC).
  Tag authenticate(const Nonce& nonce, ByteSpan first, ByteSpan second) const;
  /// Encrypts `text` into `out`, which may be the same memory, and returns the tag of `header` and
  /// the result.
  Tag encrypt(const Nonce& nonce, ByteSpan header, ByteSpan text, std::byte* out) const;
  /// Decrypts `text` into `out`. Returns whether `tag` is the right one; if not, `out` is forged.
  [[nodiscard]] bool decrypt(const Nonce& nonce, ByteSpan header, ByteSpan text, const Tag& tag,
                             std::byte* out) const;

 private:
#if defined(__x86_64__)
  // The library's gcm_key_data, whose header takes long to compile.
  alignas(64) std::array<std::byte, 1'280> tables_{};
#else
  // The first call of set() allocates it.
  std::unique_ptr<evp_cipher_ctx_st, void (*)(evp_cipher_ctx_st*)> context_{nullptr, nullptr};
#endif
};

}  // namespace annulus::dataplane::auth
