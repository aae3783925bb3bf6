#include "node/config/config_edits.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <sstream>

#include "node/config.h"

namespace annulus::tools {
namespace {

class ConfigNames : public testing::Test {
 protected:
  static constexpr const char* kCluster = "[cluster]\nid = 1\nmode = \"client-server\"\n";

  void SetUp() override {
    ASSERT_NE(mkdtemp(directory_.data()), nullptr);
    path_ = directory_ + "/cluster.toml";
  }
  void TearDown() override { std::filesystem::remove_all(directory_); }

  std::string contents() const {
    std::stringstream text;
    text << std::ifstream(path_).rdbuf();
    return text.str();
  }

  std::string directory_ = testing::TempDir() + "names-XXXXXX";
  std::string path_;
};

TEST_F(ConfigNames, AddsOnlyTheMissingNamesAndKeepsLinkAndMode) {
  const std::string first = "[[replicas]]\nname = 'old'\nid = 4\naddress = '127.0.0.1:4004'\n";
  const std::string header = "\n# stays\n[[replicas]]  # and so does this\n";
  const std::string second = "id = 5\naddress = '127.0.0.1:4005'\n";
  const std::string target = directory_ + "/target";
  std::ofstream(target) << kCluster << first << header << second;
  const auto mode = static_cast<std::filesystem::perms>(0640);
  std::filesystem::permissions(target, mode);
  std::filesystem::create_symlink(target, path_);
  const auto added = write_default_names(path_);
  ASSERT_TRUE(added.ok()) << added.error().message;
  EXPECT_EQ(*added, 1U);
  EXPECT_EQ(contents(), kCluster + first + header + "name = \"replica2\"\n" + second);
  EXPECT_TRUE(std::filesystem::is_symlink(path_));
  EXPECT_EQ(std::filesystem::status(target).permissions(), mode);
  EXPECT_EQ(write_default_names(path_).value(), 0U);
}

TEST_F(ConfigNames, LeavesInlineTablesAlone) {
  const std::string text =
      std::string("replicas = [{id = 4, address = '127.0.0.1:4004'}]\n") + kCluster;
  std::ofstream(path_) << text;
  ASSERT_TRUE(load_config(path_).ok());
  EXPECT_FALSE(write_default_names(path_).ok());
  EXPECT_EQ(contents(), text);
}

TEST(NewServerTable, NeedsAClientHostBesideDpdkServersWithSentinels) {
  const std::string dpdk = "[cluster]\ntransport = 'dpdk'\n";
  const std::string first = "[[servers]]\nhost = '10.0.0.1'\n";
  const std::string named = first + "client_host = 'db1'\n";
  const NewServer bare{"server2", "10.0.0.2"};
  const auto refused = with_server_table(dpdk + named, bare);
  ASSERT_FALSE(refused.ok());
  EXPECT_NE(refused.error().message.find("--client-host"), std::string::npos);
  EXPECT_TRUE(with_server_table(dpdk + named, {"server2", "10.0.0.2", "db2"}).ok());
  EXPECT_TRUE(with_server_table(dpdk + first, bare).ok());
  EXPECT_TRUE(with_server_table(named, bare).ok());
  EXPECT_TRUE(
      with_server_table(dpdk + "[server_defaults]\nsentinel_port = 0\n" + named, bare).ok());
}

}  // namespace
}  // namespace annulus::tools
