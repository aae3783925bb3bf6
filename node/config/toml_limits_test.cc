#include "node/config/toml_limits.h"

#include <gtest/gtest.h>

#include <string>

#include "node/config.h"

namespace annulus::tools {
namespace {

std::string dotted_key(std::size_t parts, const std::string& part = "a") {
  std::string key = part;
  for (std::size_t i = 1; i < parts; ++i) key.append(".").append(part);
  return key;
}

std::string config_error(const std::string& text) {
  const Result<Config> config = parse_config(text, "c.toml");
  return config ? "" : config.error().message;
}

TEST(TomlLimits, AKeyOfManyPartsIsRefusedWhereverItStands) {
  const std::string key = dotted_key(100'000);
  for (const std::string& line :
       {key + " = 1", "[" + key + "]", "[[" + key + "]]", "x = {" + key + " = 1}",
        dotted_key(100'000, "\"=\"") + " = 1", dotted_key(100'000, " '#' ") + " = 1",
        R"(x = {y = """a"""", )" + key + " = 1}", R"(x = {y = '\', )" + key + " = 1}",
        R"(x = {y = "\"", )" + key + " = 1}"}) {
    EXPECT_TRUE(
        config_error("# it's\n" + line).starts_with("c.toml:2: a key has more than 16 parts"))
        << line.substr(0, 20);
  }
}

TEST(TomlLimits, DotsInValuesAndCommentsDoNotCount) {
  const std::string dots = dotted_key(100);
  std::string text = "# " + dots + "\na = '" + dots + "'\nb = \"\"\"\n\"" + dots + "\"\"\"\nc = [";
  for (int i = 0; i < 100; ++i) text += "1.5, ";
  EXPECT_TRUE(check_toml_limits(text + "]\n" + dotted_key(kKeyPartsMax) + " = 1.5", "c.toml").ok());
}

TEST(TomlLimits, TheDeepestNestingThatIsAllowedGivesAMessage) {
  std::string text;
  for (int i = 0; i < 10'000; ++i) text += dotted_key(kKeyPartsMax) + " = {";
  EXPECT_TRUE(config_error(text).starts_with("c.toml:1: "));
}

TEST(TomlLimits, AnEndlessFileIsRefused) {
  const Result<Config> config = load_config("/dev/zero");
  ASSERT_FALSE(config.ok());
  EXPECT_TRUE(config.error().message.starts_with("/dev/zero: is too large"));
}

}  // namespace
}  // namespace annulus::tools
