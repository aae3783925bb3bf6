#include "perf/bench/load/command_file.h"

#include <gtest/gtest.h>
#include <sys/mman.h>
#include <unistd.h>

namespace annulus::bench {
namespace {

using Commands = std::vector<std::string>;

CommandFile reopened(int descriptor, bool is_hex = false) {
  return CommandFile::open("/proc/self/fd/" + std::to_string(descriptor), is_hex).value();
}

CommandFile file_with(std::string_view text, bool is_hex = false) {
  const dataplane::Descriptor file(memfd_create("commands", 0));
  EXPECT_EQ(write(file.get(), text.data(), text.size()), std::ssize(text));
  return reopened(file.get(), is_hex);
}

/// Returns the next commands, or the error's text.
Commands take_commands(CommandFile& file, std::uint64_t count, int stop = -1) {
  if (const Status read = file.read_ahead(count, stop); !read) return {read.error().message};
  Commands commands;
  while (commands.size() < count && file.has_next()) {
    const auto body = file.at(file.take());
    commands.emplace_back(reinterpret_cast<const char*>(body.data()), body.size());
  }
  return commands;
}

TEST(CommandFile, AFileIsRepeatedAndEachStepGoesOnWhereTheLastEnded) {
  CommandFile file = file_with("a 1\nbb 2\nc");
  EXPECT_EQ(take_commands(file, 2), (Commands{"a 1", "bb 2"}));
  EXPECT_EQ(take_commands(file, 5), (Commands{"c", "a 1", "bb 2", "c", "a 1"}));
}

TEST(CommandFile, AFileFromWindowsReadsLikeAnyOther) {
  CommandFile file = file_with("\xef\xbb\xbfx\r\n\r\n \t\ny\r\n");
  EXPECT_EQ(take_commands(file, 3), (Commands{"x", "y", "x"}));
}

TEST(CommandFile, HexadecimalLinesHoldAnyBytes) {
  CommandFile file = file_with("000aFf\n", true);
  EXPECT_EQ(take_commands(file, 1), (Commands{std::string("\0\n\xff", 3)}));
}

TEST(CommandFile, AnErrorNamesTheLineAndTheCause) {
  const std::string endless(4 * CommandFile::kCommandBytesMax, 'x');
  const std::tuple<std::string_view, bool, const char*> cases[] = {
      {"", false, ": has no commands"},
      {"\n\n", false, ": has no commands"},
      {"\xff\xfez", false, ":1: the file is in UTF-16"},
      {"a\nb\rc\n", false, ":2: the line has a zero byte or a carriage return"},
      {endless, false, ":1: a command has at most 1 MiB"},
      {"00\n012\n", true, ":2: column 3 needs two"},
      {"0g\n", true, ":1: column 1 needs two"}};
  for (const auto& [text, is_hex, expected] : cases) {
    CommandFile file = file_with(text, is_hex);
    const std::string said = take_commands(file, 9).front();
    EXPECT_NE(said.find(expected), std::string::npos) << said;
  }
}

TEST(CommandFile, ASilentGeneratorCanBeInterruptedAndOneThatEndsIsAnError) {
  int generator[2];
  int stop[2];
  ASSERT_EQ(pipe(generator) | pipe(stop), 0);
  const dataplane::Descriptor owned[] = {dataplane::Descriptor(generator[0]),
                                         dataplane::Descriptor(stop[0])};
  CommandFile file = reopened(owned[0].get());
  ASSERT_EQ(write(generator[1], "a\nb\n", 4), 4);
  EXPECT_EQ(take_commands(file, 1), Commands{"a"});
  close(stop[1]);
  EXPECT_EQ(take_commands(file, 2, owned[1].get()), Commands{"interrupted"});
  close(generator[1]);
  EXPECT_NE(take_commands(file, 2).front().find("has ended after 2 lines"), std::string::npos);
}

}  // namespace
}  // namespace annulus::bench
