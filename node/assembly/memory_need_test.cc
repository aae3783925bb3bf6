#include "node/assembly/memory_need.h"

#include <gtest/gtest.h>

namespace annulus::tools {
namespace {

Config sized_config(std::uint32_t memory_mb, const std::string& more = "") {
  return parse_config(
             "[cluster]\nid = 1\ndurability = \"disk\"\ndissemination = \"fanout\"\n"
             "[[services]]\nname = \"kv\"\nmemory_mb = " +
                 std::to_string(memory_mb) +
                 "\n[[servers]]\nname = \"server1\"\nhost = \"10.0.0.1\"\n" + more +
                 "\n[cores]\nworker = \"0\"\n",
             "sized.toml")
      .value();
}

std::uint64_t need_of(const Config& config) {
  return needed_memory_mb(config, servers_of(config.cluster));
}

TEST(MemoryNeed, IsTheSumOfTheManual) { EXPECT_EQ(need_of(sized_config(4'096)), 17'669U); }

TEST(MemoryNeed, FollowsTheSettingsOfTheBuffers) {
  const std::uint64_t usual = need_of(sized_config(128));
  EXPECT_GT(usual, 1'024U);
  EXPECT_LT(need_of(sized_config(128, "replay_mb = 8")), usual);
  EXPECT_LT(need_of(sized_config(128, "[limits]\nretain_mb = 32")), usual);
  EXPECT_LT(need_of(sized_config(128, "[limits]\nwindow = 64")), usual);
  EXPECT_GT(need_of(sized_config(128, "[process]\nproxy_threads = 4")), usual);
}

}  // namespace
}  // namespace annulus::tools
