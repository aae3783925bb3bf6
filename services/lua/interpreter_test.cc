#include <algorithm>
#include <array>

#include "services/lua/script_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr const char* kSmallBudgets = "SCRIPT BUDGET INSTRUCTIONS 300000 MEMORY 2000000";

/// Each records in the key "n" how far it has come, or returns what depends on addresses.
constexpr auto kHistorySensitive = std::to_array<const char*>({
    "for i = 1, 1e9 do redis.call('SET', 'n', i) for j = 1, i do end end",
    "local t = {} for i = 1, 1e9 do t[i] = string.rep('x', 999) .. i redis.call('SET', 'n', i) end",
    "local t, order = {}, '' for i = 1, 50 do t[{}] = i t[function() end] = -i t['k' .. i] = i end "
    "t[cjson.encode] = 99 t[coroutine.create(function() end)] = 98 "
    "for _, v in pairs(t) do order = order .. v end return order",
    "return {tostring({}), tostring(type), tostring(coroutine.create(function() end))}",
    "return {math.random(1e9), cjson.encode(1 / 3), redis.call('GET', 'n')}",
    "local depth = 0 local function f() depth = depth + 1 pcall(f) end f() return depth",
});

TEST(Interpreter, ServicesWithDifferentHistoriesAgreeAlsoOnWhereABudgetEnds) {
  ScriptHarness fresh;
  ScriptHarness used;
  fresh(kSmallBudgets);
  used(kSmallBudgets);
  for (const char* script : kHistorySensitive) {
    used.eval(script, {}, {}, "EVAL_RO");
    used.eval(
        "cjson.encode_number_precision(3) math.randomseed(1) setfenv(0, {}) local t = {} "
        "while true do t[#t + 1] = string.rep('x', 999) .. #t end",
        {}, {}, "EVAL_RO");
    used->head().seed = fresh->head().seed;
    EXPECT_EQ(fresh.eval(script), used.eval(script)) << script;
    EXPECT_EQ(fresh("GET n"), used("GET n")) << script;
  }
}

/// Returns how often a loop with this body turns until a budget ends it.
std::string turns_of(ScriptHarness& redis, const std::string& body) {
  redis("FLUSHALL");
  EXPECT_CONTAINS(redis.eval("local s, t = ('x'):rep(300), {} "
                             "for i = 1, 1e9 do redis.call('SET', 'n', i) " +
                             body + " end"),
                  "has exceeded its budget");
  return redis("GET n");
}

// These results come from release 0.3, whose logs must replay, and beside which replicas run.
TEST(Interpreter, FeatureLevel2KeepsItsPricesAllocationsAndHashes) {
  ScriptHarness redis;
  redis->set_feature_level(2);
  redis(kSmallBudgets);
  EXPECT_CONTAINS(redis.eval(kHistorySensitive[1]), "exceeded its budget");
  EXPECT_EQ(redis("GET n"), "757");
  EXPECT_EQ(redis.eval("return tostring({})"), "table: 0x00009750");
  EXPECT_EQ(
      redis.eval("local t, order = {}, '' for i = 1, 9 do t[{}] = i t[('k'):rep(9 * i)] = -i end "
                 "for _, v in pairs(t) do order = order .. v end return order"),
      "-14256-3-6-99-57138-2-8-7-4");
  const std::vector<std::pair<std::string, std::string>> turns = {
      {"for j = 1, i do end", "688"},
      {"t[i] = ('x'):rep(999) .. i", "933"},
      {"local _ = s .. i .. 'x'", "737"},
      {"local _ = s < s .. 1, '1' + i", "1917"},
      {"t[-i] = i for _ in pairs(t) do end", "686"},
      {"local _ = i ^ 3 + math.log(i)", "275"},
      {"t[i] = (function(a, b, c, ...) return i, ... end)(unpack(t))", "506"},
      {"local function f(a, b, ...) if a > 0 then f(a - 1, ...) end end f(i)", "301"},
      {"coroutine.wrap(function() for j = 1, 99 do end end)()", "1352"},
      {"pcall(error, s) pcall(function() return t.a.b end)", "893"},
      {"loadstring('return ' .. i)()", "978"},
      {"t[i] = i % 7 table.sort(t) table.concat(t)", "95"},
      {"cmsgpack.pack(cjson.decode('[1.5, {}]'))", "1792"},
      {"s:gsub('x', '%0') string.format('%q %g', s, i)", "175"},
      {"redis.call('RPUSH', 'l', i) redis.call('LPOS', 'l', 0)", "243"},
      {"redis.call('SETRANGE', 'b', 1e5, i) redis.call('BITCOUNT', 'b')", "165"},
      {"redis.call('APPEND', 'a', s) redis.call('EXPIRE', 'a', 999)", "962"},
      {"redis.call('ZADD', 'z', i, s .. i) redis.call('SCAN', 0)", "192"},
      {"redis.pcall('NOSUCH')", "1824"},
  };
  for (const auto& [body, count] : turns) EXPECT_EQ(turns_of(redis, body), count) << body;
}

TEST(Interpreter, LongStringsThatDifferInFewBytesAreCheapFromFeatureLevel3On) {
  const std::string script =
      "local s = ('x'):rep(300) for i = 1e4, 14000 do local _ = s .. i .. 'x' end";
  ScriptHarness redis;
  redis("SCRIPT BUDGET INSTRUCTIONS 1000000");
  for (int round = 0; round < 2; ++round) {
    redis->set_feature_level(2);
    EXPECT_CONTAINS(redis.eval(script), "1000000 instructions");
    redis->set_feature_level(3);
    EXPECT_EQ(redis.eval(script), "nil");
  }
}

// Each loop has too few instructions to reach the budget by their number.
TEST(Interpreter, WorkInsideTablesIsCharged) {
  ScriptHarness redis;
  redis("SCRIPT BUDGET INSTRUCTIONS 1000000");
  const std::string setup =
      "local emptied, array, colliding = {}, {n = 0}, {} "
      "for i = 1, 5000 do emptied[-i] = i array[i] = i end "
      "for i = 1, 5000 do emptied[-i] = nil end "
      "for i = 1, 500 do "
      "colliding[struct.unpack('d', struct.pack('II', i, 0x3ff00000 - i))] = i end ";
  EXPECT_EQ(redis.eval(setup + "for i = 1, 5000 do array[-1] = 'k' .. i end"), "nil");
  for (const std::string work :
       {"next(emptied)", "table.maxn(emptied)", "cjson.encode(emptied)", "local _ = colliding[1]",
        "array['k' .. i] = 1 array['k' .. i] = nil"}) {
    EXPECT_CONTAINS(redis.eval(setup + "for i = 1, 5000 do " + work + " end"),
                    "1000000 instructions")
        << work;
  }
}

// Replicas must agree on where a budget ends a script, so these prices belong to the feature level.
// Each charge that lua.patch adds to tables and strings is a part of at least one of the sums.
TEST(Interpreter, FeatureLevel3KeepsItsPricesInsideTablesAndStrings) {
  struct Loop {
    std::string setup;
    std::string body;
    int instructions;
  };
  std::string powers_of_two;  // With these keys, the search for the length of a table overflows.
  for (int i = 0; i < 32; ++i) powers_of_two += "[2^" + std::to_string(i) + "] = 1, ";
  const std::vector<Loop> loops = {
      {"for i = 1, 99 do t[i] = i end for i = 1, 99 do t[i] = nil end", "next(t)", 36'970},
      {"for i = 1, 99 do t[-i] = i end for i = 1, 99 do t[-i] = nil end", "next(t)", 57'579},
      {"for i = 1, 5 do t[i + 0.5] = i end", "for _ in pairs(t) do end", 78'165},
      {"", "t[-i] = i local _ = t[-i - 1]", 17'450},
      {"", "t[i + 0.5] = i local _ = t[i + 0.25]", 15'966},
      {"", "t['k' .. i] = i local _ = t['j' .. i]", 97'015},
      {"t = {1, 2, 3, 4, 5, 6, 7, nil}", "local _ = #t + #t + #t + #t", 18'602},
      {"t = {[1] = 1, [2] = 2, [3] = 3, [4] = 4, [5] = 5}", "local _ = #t + #t", 18'280},
      {"t = {" + powers_of_two + "}", "local _ = #t", 36'405},
      {"local s = ('x'):rep(300)", "local _ = s:sub(2)", 72'705},
  };
  ScriptHarness redis;
  redis->set_feature_level(3);
  for (const auto& [setup, body, instructions] : loops) {
    std::string script = "local t = {} " + setup;
    script.append(" for i = 1, 2000 do ").append(body).append(" end");
    ASSERT_EQ(redis("SCRIPT BUDGET INSTRUCTIONS " + std::to_string(instructions)), "OK");
    EXPECT_EQ(redis.eval(script), "nil") << script;
    ASSERT_EQ(redis("SCRIPT BUDGET INSTRUCTIONS " + std::to_string(instructions - 1)), "OK");
    EXPECT_CONTAINS(redis.eval(script), "has exceeded its budget") << script;
  }
}

TEST(Interpreter, AScriptCanRenewALockInAFullStoreFromFeatureLevel3On) {
  ScriptHarness redis(1U << 20U);
  const std::string lock = "return redis.call('SET', 'lock', ARGV[1], 'PX', 30000)";
  EXPECT_EQ(redis.eval(lock, {}, {"token"}), "OK");
  EXPECT_EQ(redis.eval("for i = 1, 3e4 do redis.call('SET', i, 1) end"), "nil");
  EXPECT_EQ(redis.eval(lock, {}, {"token"}), "OK");
  EXPECT_CONTAINS(redis.eval(lock, {}, {std::string(100, 't')}), "-OOM");
  redis->set_feature_level(2);
  EXPECT_CONTAINS(redis.eval(lock, {}, {"token"}), "-OOM");
}

TEST(Interpreter, OrdinaryWorkThatFitsItsBudgetAtLevel2AlsoFitsAtLevel3) {
  ScriptHarness redis;
  redis->set_feature_level(2);
  redis.eval("for i = 1, 3e5 do redis.call('SET', i, 1) end");
  redis->run({"FUNCTION", "LOAD",
              "#!lua name=a\nlocal function f() end for i = 1, 1.5e6 do f() end "
              "redis.register_function('one', function() return 1 end)"});
  for (const std::uint16_t level : {2, 3}) {
    redis->set_feature_level(level);
    EXPECT_EQ(redis("FCALL one 0"), ":1");
    EXPECT_EQ(redis.eval("local at = 0 repeat at = redis.call('SCAN', at)[1] until at == '0'"),
              "nil");
  }
}

TEST(Interpreter, OfTwoNotANumbersTheFirstIsTheResult) {
  EXPECT_EQ(ScriptHarness().eval("local zero = 0 local m = zero / zero local p = -m "
                                 "return table.concat({m + p, p + m, m * p, p * m}, ' ')"),
            "-nan nan -nan nan");
}

TEST(Interpreter, TheRemainderOfTwoNotANumbersIsTheFirst) {
  EXPECT_EQ(ScriptHarness().eval("local zero = 0 local m = zero / zero local p = -m "
                                 "return math.fmod(m, p) .. ' ' .. math.fmod(p, m)"),
            "-nan nan");
}

TEST(Interpreter, IntegersAreConvertedAsTheCLibraryDoes) {
  ScriptHarness redis;
  EXPECT_CONTAINS(redis.eval(R"(
    for _, text in ipairs{'0', '-0', '7', '007', '-12', '0.5', '1e3', '0x10', '99999999999999',
                          '100000000000000', '-100000000000000', '999999999999999',
                          '9007199254740993', '123456789012345678901', '1e999'} do
      local number = tonumber(text)
      redis.call('SET', 'k', number)
      if number ~= tonumber(' ' .. text) or number .. '' ~= string.format('%.14g', number) or
         redis.call('GET', 'k') ~= string.format('%.17g', number) then return text end
    end
    return tonumber('') or tonumber('1a') or 'all agree')"),
                  "all agree");
}

TEST(Interpreter, NothingSwallowsTheEndOfABudget) {
  ScriptHarness redis;
  redis(kSmallBudgets);
  for (const std::string work : {"while true do end", "string.rep('x', 3e6)"}) {
    for (const std::string guard : {"pcall(f)", "xpcall(f, function() end)", "xpcall(error, f)",
                                    "coroutine.resume(coroutine.create(f))", "pcall(load, f)",
                                    "pcall(string.gsub, 'a', 'a', f)"}) {
      EXPECT_CONTAINS(redis.eval("local function f() " + work + " end " + guard +
                                 " redis.call('SET', 'survived', 1)"),
                      "has exceeded its budget");
    }
  }
  EXPECT_EQ(redis("EXISTS survived"), ":0");
}

// Each script has too few instructions to reach the budget by their number.
TEST(Interpreter, WorkOutsideTheInstructionsIsCharged) {
  ScriptHarness redis;
  redis.eval(
      "for i = 1, 5000 do redis.call('RPUSH', 'list', i) end redis.call('SETRANGE', 's', 1e5, 1)");
  redis("SCRIPT BUDGET INSTRUCTIONS 1000000");
  const std::string setup =
      "local s, t = string.rep('1', 1e5), {} for i = 1, 5000 do t[i] = i end ";
  EXPECT_EQ(redis.eval(setup + "for i = 1, 5000 do local _ = #s end return 1"), ":1");
  for (const std::string work : {"s .. 'x'",
                                 "s < s",
                                 "s + 1",
                                 "s:find('2')",
                                 "s:find('.-2')",
                                 "s:upper()",
                                 "s:sub(2)",
                                 "tonumber(s)",
                                 "('%s'):format(s)",
                                 "table.concat(t)",
                                 "table.sort(t)",
                                 "table.insert(t, 1, 0)",
                                 "table.maxn(t)",
                                 "unpack(t)",
                                 "cjson.encode(t)",
                                 "cjson.decode(s)",
                                 "cmsgpack.pack(t)",
                                 "struct.pack('s', s)",
                                 "redis.sha1hex(s)",
                                 "loadstring(s)",
                                 "pcall(assert, false, s)",
                                 "redis.call('LPOS', 'list', 0)",
                                 "redis.call('BITCOUNT', 's')",
                                 "redis.call('GET', 's')"}) {
    EXPECT_CONTAINS(redis.eval(setup + "for i = 1, 5000 do local _ = " + work + " end"),
                    "1000000 instructions")
        << work;
  }
  EXPECT_CONTAINS(redis.eval("local t = {} for i = 1, 60 do t = {t, t} end return cjson.encode(t)"),
                  "instructions");
}

TEST(Interpreter, CommandsAreChargedForLargeDataThatTheirRepliesDoNotShow) {
  ScriptHarness redis;
  redis.eval("redis.call('RPUSH', 'list', ('x'):rep(1e5))");
  redis("SCRIPT BUDGET INSTRUCTIONS 100000");
  for (const std::string work :
       {"redis.call('SETRANGE', 's', 1e5, 1) redis.call('DEL', 's')",
        "redis.call('COPY', 'list', 'copy', 'REPLACE')", "redis.call('LPOS', 'list', 'y')"}) {
    EXPECT_CONTAINS(redis.eval("for i = 1, 200 do " + work + " end"), "100000 instructions")
        << work;
  }
}

TEST(Interpreter, CommandsAreChargedForTheKeysThatTheyVisitAndLcsForItsTable) {
  ScriptHarness redis;
  redis.eval("for i = 1, 3000 do redis.call('SET', i, 1) end redis.call('SETRANGE', 's', 300, 1)");
  redis("SCRIPT BUDGET INSTRUCTIONS 400000");
  for (const std::uint16_t level : {2, 3}) {
    redis->set_feature_level(level);
    const char* const random_keys =
        level == 2 ? "1000 do redis.call('RANDOMKEY')" : "2000 do redis.call('RANDOMKEY')";
    for (const std::string loop :
         {"30 do redis.call('SCAN', 0, 'MATCH', 'none')", random_keys,
          "30 do redis.call('SWAPDB', 1, 2)", "30 do redis.call('LCS', 's', 's', 'LEN')"}) {
      EXPECT_CONTAINS(redis.eval("for i = 1, " + loop + " end"), "400000 instructions") << loop;
    }
    EXPECT_EQ(redis.eval("local at = 0 repeat at = redis.call('SCAN', at)[1] until at == '0'"),
              "nil");
  }
}

// Replicas can have other segments, so the order must not depend on which keys lie nearby.
TEST(Interpreter, KeysWithTheSamePositionAreListedByName) {
  std::vector<std::pair<std::uint64_t, int>> places;
  for (int i = 0; i < 2'000'000; ++i) {
    const std::uint64_t hash = KvTable::hash_of(as_bytes(std::to_string(i)));
    places.emplace_back(std::uint64_t{class_of(hash)} << 32U | position_of(hash), i);
  }
  std::sort(places.begin(), places.end());
  const auto twin =
      std::adjacent_find(places.begin() + 64, places.end() - 64,
                         [](auto one, auto other) { return one.first == other.first; });
  ASSERT_NE(twin, places.end() - 64);
  std::vector<std::string> twins = {std::to_string(twin[0].second), std::to_string(twin[1].second)};
  std::sort(twins.begin(), twins.end());
  ScriptHarness redis;
  redis->run({"MSET", twins[0], "v", twins[1], "v"});
  for (int i = 1; i <= 60; ++i) {
    redis->run({"SET", std::to_string(twin[i % 2 == 0 ? -i : i + 1].second), "v"});
    EXPECT_CONTAINS(redis.eval("return redis.call('KEYS', '*')"), twins[0] + " " + twins[1]);
  }
}

TEST(Interpreter, DeepRecursionAndHugeRangesAreErrors) {
  ScriptHarness redis;
  const std::array<std::pair<const char*, const char*>, 9> cases = {{
      {"local function f() return 1 + f() end f()", "stack overflow"},
      {"local function f() ('a'):gsub('a', f) end f()", "C stack overflow"},
      {"('a'):rep(1e4):find(('a?'):rep(1e4))", "pattern too complex"},
      {"cjson.decode_max_depth(1e9) cjson.decode(('['):rep(1e6))", "too many nested"},
      {"cmsgpack.unpack(('\\145'):rep(1e6))", "nested more than 1000"},
      {"unpack({}, -2^31, 2^31 - 1)", "too many results"},
      {"struct.unpack('bc0', '\\255')", "data string too short"},
      {"error(bit.tohex(255, -2^31))", "000000FF"},
      {"local t = {} t[1] = t return t", "reached lua stack limit"},
  }};
  for (const auto& [script, error] : cases) EXPECT_CONTAINS(redis.eval(script), error);
}

TEST(Sandbox, GlobalsAndLibrariesAreReadOnly) {
  ScriptHarness redis;
  for (const char* script :
       {"x = 1", "redis.call = nil", "rawset(_G, 'x', 1)", "setmetatable(string, {})",
        "getmetatable(_G).__index = {}", "getmetatable('').__index.rep = nil",
        "getfenv(type).x = 1", "table.insert(math, 1)", "loadstring('x = 1')()",
        "coroutine.wrap(function() x = 1 end)()"}) {
    EXPECT_CONTAINS(redis.eval(script), "Attempt to modify a readonly table") << script;
  }
  EXPECT_EQ(redis.eval("local n = 0 for _ in pairs(struct) do n = n + 1 end return n"), ":3");
}

TEST(Sandbox, HasNoWayOutAndNoCollector) {
  ScriptHarness redis;
  for (const std::string name : {"io", "package", "require", "debug", "dofile", "loadfile", "print",
                                 "collectgarbage", "gcinfo", "newproxy"}) {
    EXPECT_CONTAINS(redis.eval("return " + name), "nonexistent global variable '" + name + "'");
  }
  EXPECT_EQ(redis.eval("local names = {} for name in pairs(os) do names[#names + 1] = name end "
                       "return names"),
            "[clock]");
  EXPECT_CONTAINS(redis.eval("return select(2, loadstring(string.dump(function() end)))"),
                  "bytecode");
  EXPECT_CONTAINS(redis.eval("\033Lua"), "bytecode");
  EXPECT_EQ(redis.eval("local weak = setmetatable({{}}, {__mode = 'v'}) "
                       "for i = 1, 1e5 do local _ = {} end return #weak"),
            ":1");
}

// CVE-2025-49844 needs a collection while the compiler runs, and memory that is used again. A
// collection would remove the element of the weak table.
TEST(Sandbox, NothingIsCollectedOrReusedWhileTheCompilerRuns) {
  const std::string check =
      "local weak = setmetatable({{}}, {__mode = 'v'}) local seen = {} "
      "for i = 1, 100 do "
      "  local chunk = loadstring(('do local t = {%d} end '):format(i):rep(50) .. 'error(0)', '=n' "
      ".. i) "
      "  assert(select(2, pcall(chunk)) == 'n' .. i .. ':1: 0') "
      "  assert(not seen[tostring(chunk)]) seen[tostring(chunk)] = true "
      "end "
      "assert(#weak == 1) ";
  ScriptHarness redis;
  EXPECT_EQ(redis.eval(check + "return 1"), ":1");
  EXPECT_EQ(redis->run({"FUNCTION", "LOAD",
                        "#!lua name=a\n" + check + "redis.register_function('f', type)"}),
            "a");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
