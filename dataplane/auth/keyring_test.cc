#include "dataplane/auth/keyring.h"

#include <gtest/gtest.h>

#include <vector>

namespace annulus::dataplane::auth {
namespace {

TEST(Keyring, ReadsWhatItWrites) {
  const Secret one{std::byte{0xab}};
  const Secret other{std::byte{2}};
  for (const Keyring& keyring : {Keyring{one}, Keyring{one, other}, Keyring{one, other, true}}) {
    const Result<Keyring> read = parse_keyring(format_keyring(keyring));
    ASSERT_TRUE(read) << read.error().message;
    EXPECT_EQ(*read, keyring);
  }
  EXPECT_TRUE(parse_keyring("\r\n  current\t" + std::string(64, 'A') + "\r\n"));
}

TEST(Keyring, RefusesMistakesWithoutQuotingAKey) {
  const std::string a(64, 'a');
  const std::string b(64, 'b');
  const std::vector<std::pair<std::string, std::string>> cases = {
      {"", "no current key"},
      {"next " + a, "no current key"},
      {a, "line 1 is not"},
      {"#\ncurrent " + a.substr(1), "line 2 is not"},
      {"current " + a.substr(1) + "g", "line 1 is not"},
      {"current -" + a.substr(1), "line 1 is not"},
      {"current " + a + " " + b, "line 1 is not"},
      {"current " + a + "\ncurrent " + b, "line 2 is one key too many"},
      {"current " + a + "\nnext " + b + "\nprevious " + b, "line 3 is one key too many"},
      {"current " + a + "\nnext " + a, "the same id"}};
  for (const auto& [text, expected] : cases) {
    const std::string error = parse_keyring(text).error().message;
    EXPECT_NE(error.find(expected), std::string::npos) << text << ": " << error;
    EXPECT_EQ(error.find("aaaa"), std::string::npos) << error;
  }
}

}  // namespace
}  // namespace annulus::dataplane::auth
