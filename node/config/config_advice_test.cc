// What `config check` suggests and warns of, for a file that is valid or nearly so.
#include <gtest/gtest.h>

#include <regex>
#include <string>
#include <vector>

#include "node/config.h"

namespace annulus::tools {
namespace {

constexpr const char* kTls = "tls_cert_file = \"p.crt\"\ntls_key_file = \"p.key\"\n";

/// The warnings about a cluster with a proxy for each of `keys`.
std::vector<std::string> warnings_about_proxies(const std::vector<std::string>& keys) {
  std::string text =
      "[cluster]\nid = 1\nmode = \"client-server\"\n"
      "[[replicas]]\nid = 9\naddress = \"127.0.0.1:4000\"\n";
  for (std::size_t i = 0; i < keys.size(); ++i) {
    const std::string number = std::to_string(i + 1);
    text.append("[[proxies]]\nid = ").append(number).append("\naddress = \"127.0.0.1:400");
    text.append(number).append("\"\nlisten = \"127.0.0.1:637").append(number).append("\"\n");
    text.append(keys[i]);
  }
  return parse_config(text, "c.toml").value().warnings;
}

TEST(ConfigAdvice, ALeaseNeedsClocksThatNeverStop) {
  const auto with = [](const std::string& keys) {
    const std::string text =
        "[cluster]\nid = 1\nmode = \"client-server\"\n"
        "[[replicas]]\nid = 9\naddress = \"127.0.0.1:4000\"\n[process]\n";
    return parse_config(text + keys, "c.toml").value();
  };
  const Config alone = with("reads = 'lease'\n");
  EXPECT_FALSE(alone.process.uses_lease());
  ASSERT_EQ(alone.warnings.size(), 1U);
  EXPECT_NE(alone.warnings[0].find("clocks_never_stop = true"), std::string::npos);
  EXPECT_EQ(to_toml(alone).find("clocks_never_stop"), std::string::npos);
  const Config both = with("reads = 'lease'\nclocks_never_stop = true\n");
  EXPECT_TRUE(both.warnings.empty());
  EXPECT_TRUE(parse_config(to_toml(both), "c.toml")->process.uses_lease());
  EXPECT_FALSE(with("clocks_never_stop = true\n").process.uses_lease());
}

TEST(ConfigAdvice, AProxyThatIsLessProtectedThanAnotherIsAWarning) {
  const std::string password = "password_file = \"p\"\n";
  const std::string all = password + kTls + "tls_client_ca_file = \"ca.crt\"\n";
  EXPECT_TRUE(warnings_about_proxies({"", ""}).empty());
  EXPECT_TRUE(warnings_about_proxies({all, all}).empty());
  const std::vector<std::string> warnings = warnings_about_proxies({password, all, kTls});
  const std::vector<std::string> wanted = {
      "proxy3 is less protected than proxy1: it has no 'password_file'",
      "proxy1 is less protected than proxy2: it has no 'tls_cert_file'",
      "proxy1 is less protected than proxy2: it has no 'tls_client_ca_file'",
      "proxy3 is less protected than proxy2: it has no 'tls_client_ca_file'"};
  ASSERT_EQ(warnings.size(), wanted.size());
  for (std::size_t i = 0; i < wanted.size(); ++i) {
    EXPECT_TRUE(warnings[i].starts_with("c.toml: " + wanted[i])) << warnings[i];
  }
}

TEST(ConfigAdvice, TheSuggestedKeysMakeAValidFile) {
  std::vector<std::string> lines = {
      "[cluster]",           "id = 1",        "dissemination = 'fanout'",
      "durability = 'disk'", "[[acceptors]]", "[[acceptors]]",
      "[[acceptors]]",       "[[replicas]]",  "[[replicas]]"};
  const auto parse = [&lines] {
    std::string text;
    for (const std::string& line : lines) text += line + "\n";
    return parse_config(text, "c.toml");
  };
  const std::string error = parse().error().message;
  const std::regex suggestion(R"(c\.toml:(\d+): .*for example: (.*))");
  for (std::sregex_iterator each(error.begin(), error.end(), suggestion), end; each != end;
       ++each) {
    lines.at(std::stoul((*each)[1]) - 1) += "\n" + (*each)[2].str();
  }
  const Result<Config> followed = parse();
  EXPECT_TRUE(followed.ok()) << followed.error().message;
}

}  // namespace
}  // namespace annulus::tools
