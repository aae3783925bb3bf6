// What a script leaves behind when we end it, and which scripts the default budgets let finish.
#include <sys/mman.h>

#include "services/lua/script_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr const char* kTwoWrites = "redis.call('SET', 'k', 1) redis.call('RPUSH', 'list', 1) ";

TEST(EndedScripts, LeaveNothingWhateverEndsThem) {
  const std::vector<std::pair<std::string, std::string>> endings = {
      {"while true do end", "instructions, so its writes were undone"},
      {"string.rep('x', 3e6)", "bytes, so its writes were undone"},
      {"for i = 1, 1e4 do redis.call('SET', 'k', tostring(i % 2):rep(999)) end", "allocated bytes"},
      {"for i = 1, 99 do redis.pcall('SETRANGE', i, 1e5, 1) end", "-OOM command not allowed"},
      {"redis.pcall('GET', ('k'):rep(2000))", "so its writes were undone"},
      {"redis.pcall('SETRANGE', 'k', 2e7, 1)", "so its writes were undone"},
      {"return ('x'):rep(2000)", "(too_large)"}};
  for (const auto& [ending, error] : endings) {
    ScriptHarness redis(1U << 20U, 1'000U);
    redis("SCRIPT BUDGET INSTRUCTIONS 20000000 MEMORY 2000000");
    EXPECT_CONTAINS(redis.eval(kTwoWrites + ending), error) << ending;
    EXPECT_EQ(redis("DBSIZE"), ":0") << ending;
  }
}

TEST(EndedScripts, ThoseWithDeclaredKeysLeaveNothingEither) {
  ScriptHarness redis;
  redis("RPUSH list a");
  EXPECT_CONTAINS(redis.eval("#!lua flags=declared-keys\nredis.call('LPOP', KEYS[1]) "
                             "redis.pcall('RPUSH', KEYS[1], ('x'):rep(1e5))",
                             {"list"}, {}, "EVAL_KEYS"),
                  "so its writes were undone");
  EXPECT_EQ(redis("LRANGE list 0 -1"), "[a]");
}

TEST(EndedScripts, AnErrorOfTheScriptKeepsItsWritesAsInRedis) {
  ScriptHarness redis;
  EXPECT_CONTAINS(redis.eval(kTwoWrites + std::string("redis.call('INCR', 'list')")), "WRONGTYPE");
  EXPECT_EQ(redis("DBSIZE"), ":2");
}

TEST(EndedScripts, KeepTheirWritesAtFeatureLevel2) {
  ScriptHarness redis;
  redis->set_feature_level(2);
  EXPECT_CONTAINS(redis.eval(kTwoWrites + std::string("string.rep('x', 3e8)")),
                  "has written stays");
  EXPECT_EQ(redis("DBSIZE"), ":2");
}

TEST(EndedScripts, TreesThatTheyReplaceCountUntilTheyEnd) {
  ScriptHarness redis(4U << 20U);
  redis.eval("for i = 1, 500 do redis.call('RPUSH', 'list', ('x'):rep(999)) end");
  const std::string copies =
      "for i = 1, ARGV[1] do redis.call('COPY', 'list', 'copy', 'REPLACE') end";
  EXPECT_CONTAINS(redis.eval(copies, {}, {"99"}), "-OOM");
  for (int i = 0; i < 9; ++i) EXPECT_EQ(redis.eval(copies, {}, {"5"}), "nil");
}

TEST(ScriptBudgets, SmallChangesOfALongValueNeedLittleMemory) {
  ScriptHarness redis;
  redis("SCRIPT BUDGET MEMORY 2000000");
  EXPECT_EQ(redis.eval("for i = 3000, 1, -1 do redis.call('SETBIT', 'b', i * 250, 1) end "
                       "return redis.call('BITCOUNT', 'b')"),
            ":3000");
}

// A visit to each piece would take several times what the script pays. Here it would crash.
TEST(ScriptBudgets, SmallChangesOfALongValueDoNotTouchItsOtherPieces) {
  ScriptHarness redis;
  redis("SETRANGE k 1000000 x");
  const auto protect_first_pieces = [&redis](int access) {
    const KvTable& table = std::as_const(redis->service()).table();
    const Bytes key = as_bytes("k");
    const PieceRef first = table.find(table.locate(table.place_hash(key)), key)->first_piece();
    auto* const piece = reinterpret_cast<const std::byte*>(&table.pieces().at(first));
    auto* const segment = const_cast<std::byte*>(piece) - offsetof(KvPieceSegment, pieces);
    ASSERT_EQ(mprotect(segment, kSegmentBytes, access), 0);
  };
  protect_first_pieces(PROT_NONE);
  EXPECT_EQ(redis.eval("redis.call('EXPIRE', 'k', 99) redis.call('PERSIST', 'k') "
                       "redis.call('APPEND', 'k', 'y') redis.call('SETBIT', 'k', 7e6, 1) "
                       "return redis.call('GETRANGE', 'k', -2, -1)"),
            "xy");
  protect_first_pieces(PROT_READ | PROT_WRITE);
}

TEST(ScriptBudgets, FromLevel6ANewExpiryTimeCostsMoreForALongValue) {
  for (const std::uint32_t bytes : {kPieceBytes - 9, 320 * kPieceBytes}) {
    ScriptHarness redis;
    redis("SETRANGE k " + std::to_string(bytes) + " x");
    redis("SCRIPT BUDGET INSTRUCTIONS 90000");
    const std::string loop = "for i = 1, 100 do redis.call('EXPIRE', 'k', 99) end";
    redis->set_feature_level(5);
    EXPECT_EQ(redis.eval(loop), "nil");
    redis->set_feature_level(6);
    EXPECT_CONTAINS(redis.eval(loop), "instructions");
  }
}

TEST(ScriptBudgets, GarbageIsCollectedAndLiveValuesStay) {
  ScriptHarness redis;
  redis("SCRIPT BUDGET MEMORY 8000000");
  // It allocates 60 MB.
  const std::string script =
      "local kept = {} for i = 1, 20000 do "
      "  local row = {i, ('x'):rep(i % 3000) .. i, {i}} redis.call('EXISTS', 'k' .. i) "
      "  if i % 200 == 0 then kept[row[2]] = row end "
      "end local count = 0 "
      "for text, row in pairs(kept) do "
      "  assert(text == ('x'):rep(row[1] % 3000) .. row[3][1]) count = count + 1 "
      "end return count";
  EXPECT_EQ(redis.eval(script), ":100");
  redis->set_feature_level(2);
  EXPECT_CONTAINS(redis.eval(script), "allocated bytes");
}

TEST(ScriptBudgets, OnlyKeysThatStayRemovedEarnInstructions) {
  ScriptHarness redis;
  const std::string fill = "for i = 1, 2e4 do redis.call('SET', i, 1) end";
  // Each turn costs about 1,500 instructions, and the first call nearly the whole budget.
  const std::string costly =
      "local s = ('x'):rep(1e6) for i = 1, 85 do redis.sha1hex(s) end s = s:sub(1, 1200) "
      "for i = 1, 2e4 do redis.sha1hex(s) redis.call('DEL', i) ";
  redis.eval(fill);
  EXPECT_CONTAINS(redis.eval(costly + "redis.call('SET', i, 1) end"), "exceeded its budget");
  redis("SCRIPT BUDGET INSTRUCTIONS 99999999");
  EXPECT_CONTAINS(redis.eval(costly + "end"), "exceeded its budget");
  redis("SCRIPT BUDGET INSTRUCTIONS 100000000");
  EXPECT_EQ(redis.eval(costly + "end"), "nil");
  EXPECT_EQ(redis("DBSIZE"), ":0");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
