#include "proxy/protocol/users/password.h"

#include <gtest/gtest.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>

namespace annulus::proxy {
namespace {

class PasswordTest : public testing::Test {
 protected:
  PasswordTest() : path_(testing::TempDir() + "annulus pass word " + std::to_string(getpid())) {}
  ~PasswordTest() override {
    std::filesystem::remove(path_);
    unsetenv("ANNULUS_PASSWORD");
  }

  Result<std::string> read(const std::string& content, mode_t mode = 0600) {
    std::filesystem::remove(path_);
    std::ofstream(path_, std::ios::binary) << content;
    EXPECT_EQ(chmod(path_.c_str(), mode), 0);
    return password_of_file(path_);
  }
  /// The file is refused, with these words and its name, and without what is in it.
  void expect_refused(const std::string& content, const std::string& words, mode_t mode = 0600) {
    const Result<std::string> password = read(content, mode);
    ASSERT_FALSE(password.ok()) << words;
    const std::string& told = password.error().message;
    EXPECT_EQ(told.rfind(path_ + ": ", 0), 0u) << told;
    EXPECT_NE(told.find(words), std::string::npos) << told;
    EXPECT_EQ(told.find("hush"), std::string::npos) << told;
  }

  const std::string path_;
};

TEST_F(PasswordTest, IsTheOnlyLineAsItStands) {
  EXPECT_EQ(read(" a \"b\" ü ").value(), " a \"b\" ü ");
  EXPECT_EQ(read("hush\n").value(), "hush");
  EXPECT_EQ(read("hush\n", 0440).value(), "hush");  // as systemd hands credentials over
  EXPECT_EQ(read(std::string(512, 'x') + "\n").value(), std::string(512, 'x'));
}

TEST_F(PasswordTest, IsTheSameHoweverItWasSaved) {
  for (const char* saved :
       {"hüsh", "hüsh\n", "hüsh\r\n", "hüsh\r", "\nhüsh\n \n", "\xef\xbb\xbfhüsh\r\n"}) {
    EXPECT_EQ(read(saved).value(), "hüsh") << saved;
    setenv("ANNULUS_PASSWORD", saved, 1);
    EXPECT_EQ(read_password("").value(), "hüsh") << saved;
  }
  EXPECT_EQ(read(std::string("\xff\xfeh\0\xfc\0s\0h\0\r\0\n\0", 14)).value(), "hüsh");
  EXPECT_EQ(read(std::string("\xfe\xff\0h\0\xfc\0s\0h\0\n", 12)).value(), "hüsh");
}

TEST_F(PasswordTest, VariableThatHoldsNoPasswordDoesNotTurnAuthenticationOff) {
  for (const char* value : {"\r\n", "hush\nhush", "\xff\xfeh"}) {
    setenv("ANNULUS_PASSWORD", value, 1);
    const Result<std::string> password = read_password("");
    ASSERT_FALSE(password.ok()) << value;
    EXPECT_TRUE(password.error().message.starts_with("$ANNULUS_PASSWORD: "));
  }
  setenv("ANNULUS_PASSWORD", "", 1);
  EXPECT_EQ(read_password("").value(), "");
}

TEST_F(PasswordTest, FileForEverybodyIsRefused) {
  for (const mode_t mode : {0604, 0602, 0644, 0666}) {
    expect_refused("hush\n", "run: chmod o= '" + path_ + "'", mode);
  }
}

TEST_F(PasswordTest, FileThatHoldsNoPasswordIsRefused) {
  expect_refused("", "is empty");
  expect_refused("\n", "is empty");
  expect_refused("hush\nhush\n", "several lines");
  expect_refused("hush\r\nhush\r\n", "several lines");
  expect_refused("\xef\xbb\xbf\r\n", "is empty");
  expect_refused(std::string("h\0u\0s\0h\0", 8), "UTF-16 without a byte order mark");
  expect_refused(std::string("\xff\xfeh\0u", 5), "invalid UTF-16");
  expect_refused(std::string(5'000, 'x'), "512 bytes");
  expect_refused(std::string("hush\0", 5), "control character");
  expect_refused(std::string(513, 'x'), "512 bytes");
  EXPECT_NE(password_of_file("/nonexistent/p").error().message.find("No such file"),
            std::string::npos);
  EXPECT_NE(password_of_file("/tmp").error().message.find("is not a regular file"),
            std::string::npos);
}

}  // namespace
}  // namespace annulus::proxy
