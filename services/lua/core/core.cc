// Compiles Lua's sources, and defines what lua.patch calls: the prices of Lua's inner loops, the
// hash of long strings, and arithmetic whose results do not depend on the compiler. The sources are
// in the build directory; see tools/lua-source. Changing a price needs a new feature level.

// Lua's sources include these, which must stay outside the namespace.
#include <ctype.h>
#include <errno.h>
#include <locale.h>
#include <math.h>
#include <setjmp.h>
#include <stdlib.h>
#include <string.h>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <limits>

// These make Lua's headers define the macros that only its own sources use.
#define LUA_CORE
#define LUA_LIB
#define lobject_c
#define lvm_c

#include "dataplane/hash.h"
#include "dataplane/result.h"
#include "services/lua/core/api.h"
#include "services/lua/libraries/rounded_math.h"
#include "services/lua/machine.h"

namespace annulus::statemachine::kv::redis::lua {
inline namespace core {
namespace {

/// Copying, clearing or skipping one value.
constexpr std::uint64_t kSlotWork = 8;
/// Passing one value to a function, which may convert it.
constexpr std::uint64_t kArgumentWork = 32;
/// Following a pointer, which may miss the cache.
constexpr std::uint64_t kStepWork = 48;

void spend(std::uint64_t work) { Machine::spend(work); }

template <typename Node>
Node* next_in_chain(Node* next) {
  if (next != nullptr) spend(kStepWork);
  return next;
}

/// Precedes every write to memory that list_untracked_blocks() does not list.
template <typename Object>
Object* for_write(Object* object) {
  Machine::running().note_write(object);
  return object;
}

bool hashes_whole_strings() { return Machine::running().pricing() == Pricing::kMetered; }

unsigned hash_whole_string(const char* text, std::size_t bytes) {
  return static_cast<unsigned>(dataplane::hash_bytes(std::as_bytes(std::span{text, bytes})));
}

/// Truncates as x86-64 does: a number that is out of range gives the smallest integer.
template <typename Integer>
Integer truncate_number(double number) {
  constexpr Integer kLowest = std::numeric_limits<Integer>::min();
  return std::abs(number) < -static_cast<double>(kLowest) ? static_cast<Integer>(number) : kLowest;
}

unsigned long truncate_to_unsigned(double number) {
  if (number >= 0x1p63) return number < 0x1p64 ? static_cast<unsigned long>(number) : 0;
  return static_cast<unsigned long>(truncate_number<long>(number));
}

/// Scripts can see the sign and the payload of a NaN. x86-64 returns the first operand that is one,
/// or else a negative one. aarch64 prefers a signalling operand, and its own NaN is positive.
double with_x86_nan(double result, [[maybe_unused]] double a, [[maybe_unused]] double b) {
#if !defined(__x86_64__)
  if (std::isnan(result)) [[unlikely]] {
    if (std::isnan(a)) return a + a;  // The addition makes a signalling NaN quiet.
    return std::isnan(b) ? b + b : -std::numeric_limits<double>::quiet_NaN();
  }
#endif
  return result;
}

/// The C library takes one step for each bit by which the exponents differ.
double charged_remainder(double dividend, double divisor) {
  int high = 0;
  int low = 0;
  if (std::isfinite(dividend)) std::frexp(dividend, &high);
  if (std::isfinite(divisor)) std::frexp(divisor, &low);
  spend(static_cast<std::uint64_t>(std::max(high - low, 0)) * kSlotWork);
  // GCC compiles fmod() to an x87 instruction that returns the larger of two NaNs, not the first.
  if (std::isnan(dividend)) return dividend + dividend;
  return with_x86_nan(std::fmod(dividend, divisor), dividend, divisor);
}

// Of two NaNs the processor returns the first, and a compiler may swap the operands of these two.
double add_numbers(double a, double b) { return std::isnan(a) ? a + a : with_x86_nan(a + b, a, b); }
double multiply_numbers(double a, double b) {
  return std::isnan(a) ? a * a : with_x86_nan(a * b, a, b);
}

double square_root(double number) { return with_x86_nan(std::sqrt(number), number, number); }

/// Gives what `strtod` gives, which is slow even for a few digits.
double parse_number(const char* text, char** end) {
  constexpr std::size_t kExactDigitsMax = 15;
  std::int64_t integer = 0;
  std::size_t digits = 0;
  for (; digits < kExactDigitsMax && text[digits] >= '0' && text[digits] <= '9'; ++digits) {
    integer = 10 * integer + (text[digits] - '0');
  }
  if (text[digits] != '\0') return strtod(text, end);
  *end = const_cast<char*>(text + digits);
  return static_cast<double>(integer);
}

void format_number(std::span<char, LUAI_MAXNUMBER2STR> text, double number) {
  if (is_short_integer(number)) {
    *std::to_chars(text.data(), &text.back(), static_cast<std::int64_t>(number)).ptr = '\0';
  } else {
    snprintf(text.data(), text.size(), LUA_NUMBER_FMT, number);
  }
}

}  // namespace

#undef luai_numadd
#undef luai_numsub
#undef luai_nummul
#undef luai_numdiv
#undef luai_nummod
#undef luai_numpow
#undef lua_number2int
#undef lua_number2integer
#undef lua_number2str
#undef lua_str2number
#define luai_numadd(a, b) add_numbers(a, b)
#define luai_numsub(a, b) with_x86_nan((a) - (b), a, b)
#define luai_nummul(a, b) multiply_numbers(a, b)
#define luai_numdiv(a, b) with_x86_nan((a) / (b), a, b)
#define luai_nummod(a, b) with_x86_nan((a)-floor((a) / (b)) * (b), a, b)
#define luai_numpow(a, b) rounded_power(Machine::running(), a, b)
#define lua_number2int(to, number) ((to) = truncate_number<int>(number))
#define lua_number2integer(to, number) ((to) = truncate_number<lua_Integer>(number))
#define lua_number2str(text, number) format_number(text, number)
#define lua_str2number(text, end) parse_number(text, end)

// Compiled as C++, Lua would raise its errors as exceptions.
#undef LUAI_THROW
#undef LUAI_TRY
#undef luai_jmpbuf
#define LUAI_THROW(state, target) _longjmp((target)->b, 1)
#define LUAI_TRY(state, target, action) \
  if (_setjmp((target)->b) == 0) {      \
    action                              \
  }
#define luai_jmpbuf jmp_buf

// Lua calls this on entry to its API, so every library function pays for its loops over values.
#define lua_lock(state) spend(kArgumentWork)
#define lua_unlock(state) ((void)0)

#include <lapi.c>
#include <lauxlib.c>
#include <lbaselib.c>
#include <lcode.c>
#include <ldebug.c>
#include <ldo.c>
#include <ldump.c>
#include <lfunc.c>
#include <lgc.c>
#include <llex.c>
#include <lmathlib.c>
#include <lmem.c>
#include <lobject.c>
#include <lopcodes.c>
#include <lparser.c>
#include <lstate.c>
#include <lstring.c>
#include <lstrlib.c>
#include <ltable.c>
#include <ltablib.c>
#include <ltm.c>
#include <lundump.c>
#include <lvm.c>
#include <lzio.c>

int nested_c_calls(const lua_State* state) { return state->nCcalls; }
void resize_string_table(lua_State* state, int buckets) { luaS_resize(state, buckets); }
int count_strings(const lua_State* state) { return static_cast<int>(G(state)->strt.nuse); }
int count_string_buckets(const lua_State* state) { return G(state)->strt.size; }

bool is_short_integer(double number) {
  if (number == 0) return !std::signbit(number);
  return std::abs(number) < 1e14 && number == std::trunc(number);
}

std::vector<std::string_view> list_untracked_blocks(const lua_State* state) {
  CHECK(G(state)->gcstate == GCSpause);  // Otherwise Lua's barriers would write to any object.
  std::vector<std::string_view> blocks;
  const auto add = [&blocks](const auto* first, auto count) {
    if (count == 0) return;
    blocks.emplace_back(reinterpret_cast<const char*>(first),
                        reinterpret_cast<const char*>(first + count));
  };
  add(G(state), 1);
  add(G(state)->buff.buffer, G(state)->buff.buffsize);
  for (const GCObject* each = G(state)->rootgc; each != nullptr; each = each->gch.next) {
    if (each->gch.tt == LUA_TUPVAL) add(&each->uv, 1);
    if (each->gch.tt == LUA_TUSERDATA) {
      add(reinterpret_cast<const char*>(each), sizeudata(&each->u.uv));
    }
    if (each->gch.tt != LUA_TTHREAD) continue;
    const lua_State& thread = each->th;
    add(&thread, 1);
    add(thread.stack, thread.stacksize);
    add(thread.base_ci, thread.size_ci);
    for (const GCObject* open = thread.openupval; open != nullptr; open = open->gch.next) {
      add(&open->uv, 1);
    }
  }
  return blocks;
}

}  // namespace core
}  // namespace annulus::statemachine::kv::redis::lua
