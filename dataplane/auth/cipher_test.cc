#include "dataplane/auth/cipher.h"

#include <dlfcn.h>
#include <gtest/gtest.h>
#include <openssl/evp.h>

#include <vector>

namespace {

enum class OpenSslFault : std::uint8_t { kNone, kNoResetWithoutKey, kShortKey };
OpenSslFault openssl_fault = OpenSslFault::kNone;

}  // namespace

// This takes the place of OpenSSL's function, so that a test can play a faulty release.
extern "C" int EVP_MAC_init(EVP_MAC_CTX* context, const unsigned char* key, std::size_t bytes,
                            const OSSL_PARAM* parameters) {
  if (openssl_fault == OpenSslFault::kNoResetWithoutKey && key == nullptr) return 1;
  if (openssl_fault == OpenSslFault::kShortKey) bytes /= 2;
  static const auto kReal = reinterpret_cast<decltype(&EVP_MAC_init)>(dlsym(RTLD_NEXT, __func__));
  return kReal(context, key, bytes, parameters);
}

namespace annulus::dataplane::auth {
namespace {

std::vector<std::byte> counting(std::size_t first, std::size_t count) {
  std::vector<std::byte> bytes(count);
  for (std::size_t i = 0; i < count; ++i) bytes[i] = static_cast<std::byte>(first + i);
  return bytes;
}

TEST(Cipher, HkdfGivesTheFirstVectorOfRfc5869EveryTime) {
  Hkdf hkdf(std::vector(22, std::byte{0x0b}), counting(0, 13));
  for (int i = 0; i < 2; ++i) {
    EXPECT_EQ(to_hex(hkdf.derive(counting(0xf0, 10))),
              "3cb25f25faacd57a90434f64d0362f2a2d2d0a90cf1a5a4c5db02d56ecc4c5bf");
  }
}

TEST(Cipher, KeysAreRightIfOpenSslResetsNothingWithoutAKey) {
  Hkdf sound(counting(1, 32), counting(0, 8));
  const Digest expected = sound.derive(counting(7, 10));
  openssl_fault = OpenSslFault::kNoResetWithoutKey;
  Hkdf hkdf(counting(1, 32), counting(0, 8));
  for (int i = 0; i < 3; ++i) EXPECT_EQ(hkdf.derive(counting(7, 10)), expected);
  EXPECT_TRUE(check_cipher().ok());
  openssl_fault = OpenSslFault::kNone;
}

TEST(Cipher, ALibraryThatDerivesWrongKeysIsRefusedAtStart) {
  openssl_fault = OpenSslFault::kShortKey;
  const std::string message = check_cipher().error().message;
  openssl_fault = OpenSslFault::kNone;
  EXPECT_NE(message.find("derives a wrong key"), std::string::npos) << message;
}

TEST(Cipher, GcmGivesTheVectorsOfItsSpecification) {
  PacketKey key;
  key.set({});
  EXPECT_EQ(to_hex(key.authenticate({}, {}, {})), "530f8afbc74536b9a963b4f1c4cb738b");
  std::array<std::byte, 16> text{};
  const Tag tag = key.encrypt({}, {}, text, text.data());
  EXPECT_EQ(to_hex(text), "cea7403d4d606b6e074ec5d3baf39d18");
  EXPECT_EQ(to_hex(tag), "d0d1c8a799996bf0265b98b5d48ab919");
  std::array<std::byte, 16> decrypted{std::byte{1}};
  EXPECT_TRUE(key.decrypt({}, {}, text, tag, decrypted.data()));
  EXPECT_EQ(to_hex(decrypted), std::string(32, '0'));
}

TEST(Cipher, AnAlteredPacketIsRefusedAndTheKeyStaysUsable) {
  PacketKey key;
  key.set({std::byte{1}});
  key.set({std::byte{7}});
  const std::vector<std::byte> header = counting(9, 21);
  std::vector<std::byte> text = counting(3, 1'001);
  const Tag tag = key.encrypt({}, header, text, text.data());
  Tag wrong = tag;
  wrong.back() ^= std::byte{1};
  std::vector<std::byte> out(text.size());
  EXPECT_FALSE(key.decrypt({}, header, text, wrong, out.data()));
  EXPECT_FALSE(key.decrypt({}, counting(8, 21), text, tag, out.data()));
  EXPECT_FALSE(key.decrypt({std::byte{1}}, header, text, tag, out.data()));
  EXPECT_TRUE(key.decrypt({}, header, text, tag, out.data()));
  EXPECT_EQ(out, counting(3, 1'001));
  EXPECT_EQ(key.encrypt({}, header, out, out.data()), tag);
}

TEST(Cipher, ATagDoesNotDependOnWhereTheBytesAreSplit) {
  PacketKey key;
  key.set({std::byte{7}});
  for (const std::size_t size : {33U, 100U, 1'448U, 9'000U}) {
    const std::vector<std::byte> bytes = counting(3, size);
    const Tag whole = key.authenticate({}, bytes, {});
    for (std::size_t at = 1; at < size; ++at) {
      ASSERT_EQ(key.authenticate({}, ByteSpan(bytes).first(at), ByteSpan(bytes).subspan(at)), whole)
          << at << " of " << size;
    }
  }
}

}  // namespace
}  // namespace annulus::dataplane::auth
