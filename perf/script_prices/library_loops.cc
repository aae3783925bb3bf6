// Loops over the operators of Lua, and over every function that the sandbox has.
#include <cstdio>
#include <map>
#include <sstream>
#include "perf/script_prices/price_check.h"

namespace annulus::bench {
namespace {

/// Lua code that defines the variable of each name. B and N are the scale's bytes and elements.
const std::map<std::string, std::string>& lua_values() {
  static const std::map<std::string, std::string> kValues = {
      {"one", "= 1"},
      {"fraction", "= 0.7"},
      {"huge", "= 1.2345e308"},
      {"tiny", "= 1.2345e-308"},
      {"count", "= N"},
      {"word", "= 'ab'"},
      {"letters", "= ('a'):rep(B)"},
      {"digits", "= ('1'):rep(B)"},
      {"zeros", "= ('\\0'):rep(B)"},
      {"spaces", "= (' '):rep(B)"},
      {"nothing", "= function() end"},
      {"empty", "= {}"},
      {"array", "= {} for i = 1, N do array[i] = i * 7919 % N + 0.5 end"},
      {"words", "= {} for i = 1, N do words[i] = 'w' .. i * 7919 % N end"},
      {"map", "= {} for i = 1, N do map[-i] = i end"},
      {"emptied", "= {} for i = 1, N do emptied[-i] = i end for i = 1, N do emptied[-i] = nil end"},
      {"cleared", "= {} for i = 1, N do cleared[i] = i end for i = 1, N do cleared[i] = nil end"},
      // The hash of a number is the sum of its halves, so all these keys collide with 1.
      {"colliding",
       "= {} for i = 1, 500 do "
       "colliding[struct.unpack('d', struct.pack('II', i, 0x3ff00000 - i))] = i end"},
      {"arguments", "= {} for i = 1, 7000 do arguments[i] = i % 200 end"},
      {"chain",
       "= {} for i = 1, 95 do chain = setmetatable({}, {__index = chain, __newindex = "
       "chain}) end"},
  };
  return kValues;
}

/// Every function gets each of these as its arguments, whether it accepts them or not.
constexpr auto kArgumentLists = std::to_array<const char*>({
    "",
    "one",
    "fraction, fraction",
    "huge, tiny",
    "tiny, huge",
    "word",
    "word, word",
    "word, count",
    "nothing",
    "empty",
    "empty, one",
    "letters",
    "zeros",
    "digits, digits",
    "letters, word",
    "array",
    "words",
    "map",
    "emptied",
    "cleared",
    "colliding",
    "array, one, one",
    "array, nothing",
    "unpack(arguments)",
});

/// What those calls do not reach: operators, and arguments that a function must understand.
constexpr auto kStatements = std::to_array<const char*>({
    "result = {}",
    "result = {i, i, i, x = i}",
    "result = {unpack(arguments)}",
    "result = function() return i, word end",
    "result = i .. ''",
    "result = huge .. tiny",
    "result = word .. word .. word .. word",
    "result = letters .. i",
    "result = letters < letters",
    "result = zeros <= zeros",
    "result = digits + 1",
    "result = '1.2345e-308' + 1",
    "for j = digits, 0 do end",
    "result = fraction ^ huge + fraction ^ fraction + huge % fraction",
    "result = #cleared + #array",
    "result = colliding[1]",
    "colliding[1] = 1 colliding[1] = nil",
    "result = chain.x",
    "chain.x = nil",
    "array.n = i array['k' .. i] = 1 array['k' .. i] = nil",
    "for _ in pairs(emptied) do end",
    "for _ in pairs(colliding) do end",
    "for _ in ipairs(array) do end",
    "(function(...) return select('#', ...), ... end)(unpack(arguments))",
    "(function(...) local function f(...) return ... end return f(...) end)(unpack(arguments))",
    "local function f(n) if n > 0 then return 1 + f(n - 1) end error('x', 5000) end pcall(f, 5000)",
    "local function f() return 1 + f() end pcall(f)",
    "pcall(function() return empty.a.b end)",
    "xpcall(error, nothing)",
    "coroutine.wrap(function() for j = 1, 10 do coroutine.yield(j) end end)()",
    "coroutine.resume(coroutine.create(function(...) return ... end), unpack(arguments))",
    "result = result or loadstring('local a ' .. ('a = 1 '):rep(20000) .. 'a()') pcall(result)",
    "result = result or loadstring('error(1)', letters) pcall(result)",
    "loadstring('local a return ' .. ('a or '):rep(2000) .. 'a')",
    "loadstring(('local ' .. ('a, '):rep(150) .. 'a return function() '):rep(30) .. "
    "('b = b '):rep(2000) .. (' end'):rep(30))",
    "result = result or loadstring('local a ' .. ('a = 1 '):rep(20000)) string.dump(result)",
    "tonumber(digits, 2)",
    "tonumber(spaces)",
    "string.format('%d %5s %x %c', i, word, i, 65)",
    "string.format('%99.99f %.99e %.99g', huge, tiny, tiny)",
    "string.format('%.99g', huge)",
    "string.format('%.99f', tiny)",
    "string.format('%q', zeros)",
    "string.format('%s%.5s', letters, letters)",
    "string.format(('%d'):rep(7000), unpack(arguments))",
    "letters:byte(1, 7000)",
    "letters:sub(2)",
    "letters:sub(1, 5000):find('.-b')",
    "letters:find('[%d%s%p]')",
    "letters:find('%f[b]')",
    "letters:find('%bab', -500)",
    "letters:find(letters:sub(1, 1000) .. 'b', -5000, true)",
    "letters:sub(1, 200):match('(a*)(a*)%1b')",
    "letters:sub(1, 50000):gsub('(a)', '%1%0')",
    "letters:sub(1, 50000):gsub('', nothing)",
    "letters:sub(1, 50000):gsub('.', empty)",
    "for _ in letters:sub(1, 50000):gmatch('.') do end",
    "table.insert(array, i) table.remove(array)",
    "table.remove(array, 1)",
    "table.concat(words, ',')",
    "table.concat({huge, tiny, huge, tiny})",
    "table.sort(words, function(a, b) return a > b end)",
    "table.sort({zeros, zeros, zeros})",
    "cjson.encode({huge, tiny, huge, tiny})",
    "result = result or cjson.encode({array, words, map}) cjson.decode(result)",
    "cjson.decode('[' .. ('1.2345e-308,'):rep(1000) .. '1]')",
    "cjson.decode('\"' .. ('\\\\u00e4\\\\n'):rep(5000) .. '\"')",
    "cjson.decode(spaces .. 1)",
    "result = result or cmsgpack.pack(array, words, map) cmsgpack.unpack(result)",
    "struct.pack(('i32'):rep(7000), unpack(arguments))",
    "struct.unpack(('d'):rep(7000), letters)",
    "struct.size(spaces)",
    "redis.error_reply(('\\n'):rep(B))",
    "redis.pcall('ECHO', huge) redis.pcall('ECHO', tiny)",
    "do return {array, words, {map = map}, {set = emptied}, {double = tiny}} end",
    "do return {{err = letters}, {ok = letters}, {big_number = digits}, letters} end",
    "do local t = {} for j = 1, 50 do t[j] = letters end return t end",
    "do local t = {ok = letters} return {t, t, t, t, t, t, t, t, t, t, t, t, t, t, t, t} end",
    "do local t = {big_number = digits} return {t, t, t, t, t, t, t, t, t, t, t, t} end",
    "do local t = {double = tiny} for j = 1, 10 do t = {t, t} end return t end",
});

constexpr const char* kListFunctions = R"(
  local names = {}
  for name, value in pairs(_G) do
    if type(value) == 'function' then names[#names + 1] = name end
    if type(value) == 'table' and name ~= '_G' and name ~= 'server' then
      for field, member in pairs(value) do
        if type(member) == 'function' then names[#names + 1] = name .. '.' .. field end
      end
    end
  end
  table.sort(names)
  return {ok = table.concat(names, ' ')})";

/// Defines the variables that `code` names.
std::string setup_for(const std::string& code, const Scale& scale) {
  std::string setup =
      "local B, N = " + std::to_string(scale.bytes) + ", " + std::to_string(scale.elements);
  for (const auto& [name, definition] : lua_values()) {
    if (code.find(name) != std::string::npos) setup += " local " + name + " " + definition;
  }
  return setup;
}

}  // namespace

bool check_library_loops(PriceCheck& check, const Scale& scale) {
  LocalStore store(statemachine::kLongReplyBytesMax);
  const auto cost_of_setup = [&](const std::string& setup) {
    const Run run = check.run(store, PriceCheck::load(store, setup, ""), 0);
    CHECK(!run.reply.starts_with('-'));
    return run.cost;
  };
  bool have_all_run = true;
  for (const std::string statement : kStatements) {
    if (!check.wants(statement)) continue;
    const std::string setup = setup_for(statement, scale);
    const Run run =
        check.measure(store, PriceCheck::load(store, setup, statement), cost_of_setup(setup));
    if (run.reply.find("user_script") != std::string::npos) {
      std::printf("%s has failed: %.200s\n", statement.c_str(), run.reply.c_str());
      have_all_run = false;
    }
    check.add(statement, run.cost);
  }
  const std::string functions = store.run({"EVAL", kListFunctions, "0"}).substr(1);
  for (const std::string arguments : kArgumentLists) {
    const std::string setup = setup_for(arguments, scale);
    const Cost fixed = cost_of_setup(setup);
    std::istringstream names(functions);
    for (std::string function; names >> function;) {
      const std::string name = function + "(" + arguments + ")";
      if (!check.wants(name)) continue;
      // The charge for pcall would hide the cost of a cheap function, so only failing calls use it.
      const auto measure = [&](const std::string& call) {
        const std::string digest = PriceCheck::load(store, setup + " local f = " + function, call);
        return check.measure(store, digest, fixed);
      };
      Run run = measure("f(" + arguments + ")");
      if (run.reply.starts_with('-')) {
        run = measure("pcall(f" + (arguments.empty() ? "" : ", " + arguments) + ")");
      }
      check.add(name, run.cost);
    }
  }
  return have_all_run;
}

}  // namespace annulus::bench
