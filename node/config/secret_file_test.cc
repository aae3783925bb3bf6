#include "node/config/secret_file.h"

#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <thread>

#include "node/config.h"

namespace annulus::tools {
namespace {

using dataplane::auth::Keyring;

class SecretFileTest : public ::testing::Test {
 protected:
  SecretFileTest() { std::filesystem::create_directory(directory_); }
  ~SecretFileTest() override { std::filesystem::remove_all(directory_); }

  static bool fails_with(const std::string& path, const std::string& text) {
    return read_secret_file(path).error().message.find(text) != std::string::npos;
  }

  const std::string directory_ = ::testing::TempDir() + "secret-" + std::to_string(getpid());
  const std::string path_ = directory_ + "/cluster.key";
  const Keyring first_{{std::byte{1}}};
  const Keyring second_{{std::byte{2}}, first_.current, true};
};

TEST_F(SecretFileTest, IsNeverCreatedOverAnother) {
  ASSERT_TRUE(create_secret_file(path_, first_));
  EXPECT_FALSE(create_secret_file(path_, second_));
  EXPECT_EQ(read_secret_file(path_).value(), first_);
}

TEST_F(SecretFileTest, MustBeARegularFileThatOthersCannotUse) {
  EXPECT_TRUE(fails_with(path_, "keygen"));
  EXPECT_TRUE(fails_with(directory_, "regular file"));
  ASSERT_EQ(mkfifo((directory_ + "/pipe").c_str(), 0600), 0);
  EXPECT_TRUE(fails_with(directory_ + "/pipe", "regular file"));
  ASSERT_TRUE(create_secret_file(path_, first_));
  for (const mode_t mode : {0604, 0602, 0660}) {
    chmod(path_.c_str(), mode);
    EXPECT_TRUE(fails_with(path_, "chmod")) << mode;
  }
}

TEST_F(SecretFileTest, MayHaveTheByteOrderMarkOfUtf8) {
  ASSERT_TRUE(create_secret_file(path_, first_));
  std::ofstream(path_) << "\xef\xbb\xbf" << format_keyring(second_);
  EXPECT_EQ(read_secret_file(path_).value(), second_);
  std::ofstream(path_) << "\xff\xfe#";
  EXPECT_TRUE(fails_with(path_, "save it as UTF-8"));
}

TEST_F(SecretFileTest, IsReplacedBehindALinkAndKeepsItsPermissions) {
  ASSERT_TRUE(create_secret_file(path_, first_));
  chmod(path_.c_str(), 0640);
  std::filesystem::create_symlink(path_, directory_ + "/link");
  ASSERT_TRUE(replace_secret_file(directory_ + "/link", second_));
  EXPECT_EQ(read_secret_file(path_).value(), second_);
  EXPECT_EQ(std::filesystem::status(path_).permissions(), std::filesystem::perms{0640});
}

TEST_F(SecretFileTest, AChangeIsAppliedButDamageIsNot) {
  ASSERT_TRUE(create_secret_file(path_, first_));
  const WatchedSecret secret = watch_secret_file(path_).value();
  EXPECT_EQ(watch_secret_file(path_).value(), secret);
  std::ofstream(path_) << "current 12";
  std::this_thread::sleep_for(std::chrono::milliseconds(800));
  EXPECT_EQ(secret->load(), first_);
  ASSERT_TRUE(replace_secret_file(path_, second_));
  for (int i = 0; i < 3'000 && secret->load() != second_; ++i) {
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  EXPECT_EQ(secret->load(), second_);
}

Result<Config> config_with_secret(const std::string& keys, const std::string& address) {
  return parse_config("[cluster]\nid = 1\nmode = \"client-server\"\n" + keys +
                          "\n[[replicas]]\nid = 1\naddress = \"" + address + ":4000\"\n",
                      "/etc/annulus/cluster.toml");
}

TEST(SecretConfig, TheFileIsRelativeToTheConfigurationAndNoSharedSetting) {
  const Config with = config_with_secret("secret_file = 'k'\nencrypt = true", "10.0.0.1").value();
  EXPECT_EQ(with.cluster.secret_file, "/etc/annulus/k");
  const Config again = parse_config(to_toml(with), "other.toml").value();
  EXPECT_EQ(again.cluster.secret_file, "/etc/annulus/k");
  EXPECT_TRUE(again.cluster.encrypt);
  EXPECT_EQ(fingerprint(with.cluster), fingerprint(config_with_secret("", "10.0.0.1")->cluster));
}

TEST(SecretConfig, EncryptsUnlessTheFileTurnsThatOff) {
  EXPECT_TRUE(config_with_secret("secret_file = 'k'", "10.0.0.1")->cluster.encrypt);
  const Config off = config_with_secret("secret_file = 'k'\nencrypt = false", "10.0.0.1").value();
  EXPECT_FALSE(parse_config(to_toml(off), "other.toml")->cluster.encrypt);
  // RemoteOptions may add a secret to a file that names none.
  EXPECT_TRUE(config_with_secret("", "10.0.0.1")->cluster.encrypt);
}

TEST(SecretConfig, IsAdvisedOffLoopbackAndNeededForEncryption) {
  EXPECT_EQ(config_with_secret("", "10.0.0.1")->warnings.size(), 1U);
  EXPECT_TRUE(config_with_secret("", "127.0.0.2")->warnings.empty());
  EXPECT_TRUE(config_with_secret("secret_file = 'k'", "10.0.0.1")->warnings.empty());
  EXPECT_FALSE(config_with_secret("encrypt = true", "10.0.0.1"));
  EXPECT_FALSE(config_with_secret("secret_file = ''", "10.0.0.1"));
}

}  // namespace
}  // namespace annulus::tools
