// The main() of the unit test programs. A program has the tests of a whole layer, so it takes paths
// beside GoogleTest's flags, and then runs only the tests in those files or folders.

#include <gtest/gtest.h>

#include <cstdio>
#include <filesystem>
#include <set>
#include <string>

namespace {

/// The part of a path that does not depend on the working directory.
std::string without_leading_dots(const char* path) {
  std::string normal = std::filesystem::path(path).lexically_normal();
  while (normal.starts_with("../")) normal.erase(0, 3);
  return normal;
}

/// GoogleTest prints its filter once it has applied it, and ours names hundreds of tests.
class FilterHider : public testing::EmptyTestEventListener {
  void OnTestProgramStart(const testing::UnitTest&) override { GTEST_FLAG_SET(filter, "*"); }
};

}  // namespace

int main(int argc, char** argv) {
  testing::InitGoogleTest(&argc, argv);
  if (argc == 1) return RUN_ALL_TESTS();

  std::set<std::string> paths;
  for (int i = 1; i < argc; ++i) paths.insert(without_leading_dots(argv[i]));
  std::set<std::string> unmatched = paths;
  std::string filter = GTEST_FLAG_GET(filter);
  if (filter.find('-') == std::string::npos) filter += '-';

  const testing::UnitTest& program = *testing::UnitTest::GetInstance();
  for (int i = 0; i < program.total_test_suite_count(); ++i) {
    const testing::TestSuite& suite = *program.GetTestSuite(i);
    for (int j = 0; j < suite.total_test_count(); ++j) {
      const testing::TestInfo& test = *suite.GetTestInfo(j);
      const std::string file = without_leading_dots(test.file());
      bool is_chosen = false;
      for (const std::string& path : paths) {
        if (file.find(path) == std::string::npos) continue;
        is_chosen = true;
        unmatched.erase(path);
      }
      if (!is_chosen) filter += std::string(":") + suite.name() + "." + test.name();
    }
  }
  if (!unmatched.empty()) {
    std::fprintf(stderr, "%s has no tests in '%s'; name a test's source file or its folder\n",
                 argv[0], unmatched.begin()->c_str());
    return 2;
  }
  GTEST_FLAG_SET(filter, filter);
  testing::UnitTest::GetInstance()->listeners().Append(new FilterHider);
  return RUN_ALL_TESTS();
}
