#include "services/lua/internal_commands.h"
#include "services/lua/script_harness.h"
#include "services/rdb/crc64.h"
#include "services/rdb/encoder.h"

namespace annulus::statemachine::kv::redis {
namespace {

std::string library_text(const std::string& name, const std::string& code) {
  return "#!lua name=" + name + "\n" + code;
}

/// A library whose only function has the same name.
std::string one_function(const std::string& name, const std::string& body,
                         const std::string& flags = "") {
  return library_text(name, "redis.register_function{function_name='" + name + "', flags={" +
                                flags + "}, callback=function(keys, values) " + body + " end}");
}

std::string load(ScriptHarness& redis, const std::string& text) {
  return redis->run({"FUNCTION", "LOAD", "REPLACE", text});
}

TEST(Functions, GetTheirKeysAndArgumentsAndNameThemselvesInErrors) {
  ScriptHarness redis;
  EXPECT_EQ(load(redis, library_text("lib",
                                     "local function set(k, v)\n"
                                     "return redis.call('HSET', k[1], 'f', v[1]) end\n"
                                     "redis.register_function('Put', set)")),
            "lib");
  EXPECT_EQ(redis("FCALL pUT 1 h v"), ":1");
  EXPECT_EQ(redis("HGET h f"), "v");
  redis("SET s 1");
  EXPECT_EQ(redis("FCALL put 1 s v"),
            "-" + std::string(kWrongTypeError) + " script: Put, on @user_function:3.");
  EXPECT_EQ(redis("FCALL other 0"), "-ERR Function not found");
  EXPECT_EQ(redis("FCALL put x"), "-ERR Bad number of keys provided");
  EXPECT_EQ(redis("FCALL put -1"), "-ERR Number of keys can't be negative");
  EXPECT_CONTAINS(redis.eval("redis.call('FCALL', 'put', 0)"), "not allowed from script");
}

TEST(Functions, AreReplacedAsALibraryAndKeptUntilTheyAreDeleted) {
  ScriptHarness redis;
  const std::string text = one_function("a", "return 1");
  EXPECT_EQ(redis->run({"FUNCTION", "LOAD", text}), "a");
  EXPECT_EQ(redis->run({"FUNCTION", "LOAD", text}), "-ERR Library 'a' already exists");
  EXPECT_EQ(load(redis, library_text("b", "redis.register_function('A', type)")),
            "-ERR Function A already exists");
  EXPECT_CONTAINS(load(redis, library_text("a", "error('no')")), "user_function:2: no");
  redis("FLUSHALL");
  redis("SCRIPT FLUSH");
  EXPECT_EQ(redis("FCALL a 0"), ":1");
  EXPECT_EQ(load(redis, library_text(
                            "a", std::string(90'000, ' ') + "redis.register_function('b', type)")),
            "a");
  EXPECT_EQ(redis("FCALL a 0"), "-ERR Function not found");
  EXPECT_EQ(redis("FCALL b 0"), "table");
  EXPECT_EQ(redis("FUNCTION DELETE b"), "-ERR Library not found");
  EXPECT_EQ(redis("FUNCTION DELETE a"), "OK");
  EXPECT_EQ(redis->service().used_bytes(), 0U);
  load(redis, text);
  EXPECT_EQ(redis("FUNCTION FLUSH ASYNC"), "OK");
  EXPECT_EQ(redis->service().used_bytes(), 0U);
}

TEST(Functions, AreListedAndCounted) {
  ScriptHarness redis;
  const std::string text = one_function("Lib", "", "'allow-stale', 'NO-WRITES'");
  load(redis, text);
  load(redis, library_text("Li",
                           "redis.register_function('g', type) redis.register_function{"
                           "function_name='f', callback=type, description='text'}"));
  redis->head().flags = kResp3;
  EXPECT_EQ(redis("FUNCTION LIST LIBRARYNAME l?"),
            "[{library_name Li engine LUA functions [{name f description text flags ~[]} "
            "{name g description nil flags ~[]}]}]");
  EXPECT_EQ(redis("FUNCTION LIST WITHCODE LIBRARYNAME *b"),
            "[{library_name Lib engine LUA functions [{name Lib description nil flags "
            "~[no-writes allow-stale]}] library_code " +
                text + "}]");
  EXPECT_EQ(redis("FUNCTION STATS"),
            "{running_script nil engines {LUA {libraries_count :2 functions_count :3}}}");
  EXPECT_CONTAINS(redis("FUNCTION KILL"), "-NOTBUSY");
}

std::string restore_payload(ScriptHarness& redis, const std::string& payload) {
  return redis->run({std::string(lua::kRestoreFunctionsCommand), "restore", payload, "FLUSH"});
}

std::string with_footer(std::string payload) {
  rdb::append_little_endian(payload, rdb::kWrittenVersion, 2);
  rdb::append_little_endian(payload, rdb::crc64(payload), rdb::kChecksumBytes);
  return payload;
}

std::string payload_entry(const std::string& code) {
  std::string bytes(1, static_cast<char>(rdb::Opcode::kFunction));
  rdb::append_string(bytes, code);
  return bytes;
}

TEST(Functions, ARestoreStoresAllLibrariesOrNone) {
  ScriptHarness redis(1U << 20U);
  load(redis, one_function("old", ""));
  const std::string before = redis("FUNCTION DUMP");
  const std::string first = payload_entry(one_function("f", "return 1"));
  const std::string filler(600'000, ' ');
  const std::vector<std::pair<std::string, std::string>> cases = {
      {first, "Library 'f' already exists"},
      {payload_entry(library_text("g", "redis.register_function('F', type)")),
       "Function F already exists"},
      {payload_entry(library_text("g", "+")), "Error compiling function"},
      {first.substr(0, 9), "Failed loading library payload"},
      {"\xf6", "Pre-GA function format"},
      {payload_entry(one_function("g", filler)) + payload_entry(one_function("h", filler)),
       "(no_space)"},
  };
  for (const auto& [rest, error] : cases) {
    EXPECT_CONTAINS(restore_payload(redis, with_footer(first + rest)), error);
    EXPECT_EQ(redis("FUNCTION DUMP"), before);
  }
  EXPECT_EQ(restore_payload(redis, with_footer(first)), "OK");
  EXPECT_EQ(redis("FUNCTION DUMP"), with_footer(first));
  EXPECT_EQ(redis("FCALL f 0"), ":1");
}

TEST(Functions, TheLibrariesOfARestoreShareOneBudget) {
  ScriptHarness redis;
  const auto payload = [](int libraries, const std::string& top_level) {
    std::string entries;
    for (int i = 0; i < libraries; ++i) {
      entries += payload_entry(one_function("f" + std::to_string(i), "") + top_level);
    }
    return with_footer(entries);
  };
  const std::string slow = payload(5, " for i = 1, 40000000 do end");
  const std::string error = restore_payload(redis, slow);
  EXPECT_CONTAINS(error, "FUNCTION RESTORE timeout");
  EXPECT_EQ(redis("FUNCTION DUMP"), with_footer(""));
  // A replica that has compiled the libraries before must stop at the same one.
  EXPECT_EQ(restore_payload(redis, slow), error);
  EXPECT_EQ(restore_payload(redis, payload(1'000, "")), "OK");
}

TEST(Functions, PayloadsAndErrorTextsOfRedisBeginWithLevel4) {
  ScriptHarness redis;
  const std::string calls = library_text("a", "redis.call('PING')");
  redis->set_feature_level(3);
  EXPECT_CONTAINS(redis("FUNCTION DUMP"), "FUNCTION LIST WITHCODE");
  EXPECT_CONTAINS(redis("FUNCTION RESTORE x"), "FUNCTION LIST WITHCODE");
  EXPECT_EQ(restore_payload(redis, with_footer("")), "(malformed)");
  EXPECT_CONTAINS(redis("FUNCTION FLUSH SYNC x"), "only supports");
  EXPECT_CONTAINS(load(redis, calls), ":2: a library can use commands");
  redis->set_feature_level(4);
  EXPECT_CONTAINS(redis("FUNCTION FLUSH SYNC x"), "wrong number of arguments for 'FLUSH'");
  EXPECT_CONTAINS(load(redis, calls), "nonexistent global variable 'call'");
}

TEST(Functions, AWrongLibraryIsRefusedAndChangesNothing) {
  ScriptHarness redis;
  const auto code = [](const std::string& text) { return library_text("a", text); };
  const std::vector<std::pair<std::string, std::string>> cases = {
      {"return 1", "Missing library metadata"},
      {"#!lua name=a", "Invalid library metadata"},
      {"#!lua\n", "Library name was not given"},
      {"#!js name=a\n", "Engine 'js' not found"},
      {"#!lua name=a name=b\n", "given multiple times"},
      {"#!lua name=a x=1\n", "Invalid metadata value given: x=1"},
      {"#!lua name=a-b\n", "can only contain letters"},
      {library_text(std::string(256, 'a'), ""), "at most 255 bytes"},
      {code(std::string(1U << 20U, ' ')), "too long"},
      {code(""), "No functions registered"},
      {code("+"), "Error compiling function: user_function:2:"},
      {code("redis.register_function()"), "wrong number of arguments"},
      {code("redis.register_function('f', 1)"), "must be a function"},
      {code("redis.register_function('f g', type)"), "can only contain letters"},
      {code("redis.register_function{callback=type}"), "must get a function name"},
      {code("redis.register_function{function_name='f'}"), "must get a callback"},
      {code("redis.register_function{1}"), "is not a string"},
      {code("redis.register_function{flags={{}}}"), "unknown flag given"},
      {code("for i = 1, 2 do redis.register_function('f', type) end"), "already exists in the"},
      {code("redis.call('SET', 'k', 1)"), "only inside a function"},
      {code("math.random()"), "only inside a function"},
      {code("x = 1"), "readonly table"},
      {code("while true do pcall(function() while true do end end) end"), "has exceeded"},
      {code("local s = ('x'):rep(2e7)"), "has exceeded"},
      {code("local s = ('x'):rep(1e6) for i = 1, 100 do redis.register_function{"
            "function_name='f' .. i, callback=type, description=s} end"),
       "has exceeded"},
  };
  for (const auto& [text, error] : cases) EXPECT_CONTAINS(load(redis, text), error);
  EXPECT_EQ(redis->service().used_bytes(), 0U);
  load(redis, one_function("f", "redis.register_function('g', type)"));
  EXPECT_CONTAINS(redis("FCALL f 0"), "can only be called on FUNCTION LOAD");
}

TEST(Functions, EveryCallStartsFromTheStateAfterLoading) {
  ScriptHarness fresh;
  ScriptHarness used;
  used.eval("local t = {} for i = 1, 1e4 do t[i] = ('x'):rep(99) .. i end", {}, {}, "EVAL_RO");
  const std::string text = library_text(
      "a",
      "local count, t = 10, {} redis.register_function('f', function() count = count + 1 "
      "return {count, tostring(t), tostring({})} end)");
  load(fresh, text);
  load(used, text);
  const std::string first = used("FCALL f 0");
  EXPECT_CONTAINS(first, "[:11 table");
  EXPECT_EQ(used("FCALL f 0"), first);
  EXPECT_EQ(fresh("FCALL f 0"), first);
}

TEST(Functions, KeepToTheirFlagsAndTheBudgets) {
  ScriptHarness redis(1U << 20U);
  const std::string write = "return redis.call('SET', 'k', 1)";
  load(redis, one_function("writer", write));
  load(redis, one_function("reader", write, "'no-writes'"));
  load(redis, one_function("urgent", write, "'allow-oom'"));
  load(redis, one_function("endless", "while true do end", "'no-writes'"));
  EXPECT_CONTAINS(redis("FCALL_RO writer 0"), "with write flag");
  EXPECT_CONTAINS(redis("FCALL reader 0"), "not allowed from read-only scripts");
  redis("SCRIPT BUDGET INSTRUCTIONS 1000000");
  EXPECT_CONTAINS(redis("FCALL_RO endless 0"), "endless has exceeded its budget of 1000000");
  for (int i = 0; redis->run({"SET", std::to_string(i), std::string(900, 'v')}) == "OK";) ++i;
  EXPECT_CONTAINS(redis("FCALL writer 0"), "-OOM");
  EXPECT_EQ(redis("FCALL urgent 0"), "OK");
  EXPECT_EQ(load(redis, one_function("more", "")), "(no_space)");
  EXPECT_EQ(redis("FUNCTION DELETE writer"), "OK");
}

TEST(Functions, EveryPartitionKeepsThemWhenTheOthersMoveAway) {
  ScriptHarness encoder;
  ServiceHarness harness;
  for (const KeyClasses kept : {KeyClasses{0, 15}, KeyClasses{85, 169}, KeyClasses{240, 255}}) {
    KvService service({.limit_bytes = 1U << 24U});
    const auto run = [&](const std::vector<std::string>& words) {
      return harness.run(service, encoder->body_of(words)).bytes;
    };
    ASSERT_TRUE(service.hold({0, kKeyClasses - 1}));
    run({"FUNCTION", "LOAD", one_function("f", "return 1")});
    run({"FUNCTION", "LOAD", "REPLACE", one_function("f", "return 2")});
    run({"FUNCTION", "LOAD", one_function("g", "return 3")});
    run({"FUNCTION", "DELETE", "g"});
    ASSERT_TRUE(service.hold(kept));
    std::string key = "k";
    while (!kept.has(class_of(KvTable::hash_of(as_bytes(key))))) key += 'k';
    EXPECT_EQ(run({"FCALL", "f", "1", key}), ":2\r\n");
    EXPECT_EQ(run({"FCALL", "g", "1", key}), "-ERR Function not found\r\n");
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
