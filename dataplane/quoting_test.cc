// Quoting for a shell, and escaping for a log.
#include "dataplane/quoting.h"

#include <gtest/gtest.h>

#include <cstdio>
#include <string>

namespace annulus {
namespace {

std::string as_read_by_a_shell(const std::string& word) {
  FILE* const shell = popen(("printf '[%s]' " + word).c_str(), "r");  // NOLINT(cert-env33-c)
  std::string output;
  for (int c = std::fgetc(shell); c != EOF; c = std::fgetc(shell)) output += static_cast<char>(c);
  EXPECT_EQ(pclose(shell), 0);
  return output;
}

TEST(ShellWord, LeavesAnOrdinaryPathAsItIs) {
  EXPECT_EQ(shell_word("/etc/annulus-2/my_cluster.toml"), "/etc/annulus-2/my_cluster.toml");
  EXPECT_EQ(shell_word("my cluster"), "'my cluster'");
}

TEST(ShellWord, IsReadBackByAShellAsOneWord) {
  std::string every_byte;
  for (int byte = 1; byte < 256; ++byte) every_byte += static_cast<char>(byte);
  for (const std::string text : {"", "R&D", "ada's", "prod$HOME", "a(2)", "~", "*", "#a", "a\\",
                                 "a\n", "{a,b}", "Zürich", every_byte.c_str()}) {
    EXPECT_EQ(as_read_by_a_shell(shell_word(text)), "[" + text + "]");
  }
}

TEST(ShellWord, SendsNoEscapeSequenceToTheTerminal) {
  EXPECT_EQ(shell_word("a\x1b[2J").find('\x1b'), std::string::npos);
}

TEST(ShellPath, IsNeitherAnOptionNorAHost) {
  EXPECT_EQ(shell_path("-x"), "./-x");
  EXPECT_EQ(shell_path("at 10:30/a"), "'./at 10:30/a'");
  EXPECT_EQ(shell_path("/srv/10:30"), "/srv/10:30");
}

TEST(LogText, KeepsPrintableTextOfAnyLanguage) {
  EXPECT_EQ(log_text("no such seat: 'Zürich' 東京 🙂"), "no such seat: 'Zürich' 東京 🙂");
}

TEST(LogText, EscapesWhatEndsALineOrControlsATerminal) {
  EXPECT_EQ(log_text(std::string("a\n\r\x1b\x7f\\\0", 7)), R"(a\x0a\x0d\x1b\x7f\\x00)");
  EXPECT_EQ(log_text("\xc2\x9b \xe2\x80\xa8"), R"(\xc2\x9b \xe2\x80\xa8)");
}

TEST(LogText, EscapesInvalidUtf8) {
  EXPECT_EQ(log_text("\x9b \xc0\x8a \xed\xa0\x80 \xe2\n \xe2"),
            R"(\x9b \xc0\x8a \xed\xa0\x80 \xe2\x0a \xe2)");
}

TEST(LogText, CutsOffLongText) {
  EXPECT_EQ(log_text("abc", 3), "abc");
  EXPECT_EQ(log_text("abcd", 3), "abc...");
}

}  // namespace
}  // namespace annulus
