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
#include <cmath>
#include <limits>

// These make Lua's headers define the macros that only its own sources use.
#define LUA_CORE
#define LUA_LIB
#define lobject_c
#define lvm_c

#include "dataplane/hash.h"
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
  return with_x86_nan(std::fmod(dividend, divisor), dividend, divisor);
}

// Of two NaNs the processor returns the first, and a compiler may swap the operands of these two.
double add_numbers(double a, double b) { return std::isnan(a) ? a + a : with_x86_nan(a + b, a, b); }
double multiply_numbers(double a, double b) {
  return std::isnan(a) ? a * a : with_x86_nan(a * b, a, b);
}

double square_root(double number) { return with_x86_nan(std::sqrt(number), number, number); }

}  // namespace

#undef luai_numadd
#undef luai_numsub
#undef luai_nummul
#undef luai_numdiv
#undef luai_nummod
#undef luai_numpow
#undef lua_number2int
#undef lua_number2integer
#define luai_numadd(a, b) add_numbers(a, b)
#define luai_numsub(a, b) with_x86_nan((a) - (b), a, b)
#define luai_nummul(a, b) multiply_numbers(a, b)
#define luai_numdiv(a, b) with_x86_nan((a) / (b), a, b)
#define luai_nummod(a, b) with_x86_nan((a)-floor((a) / (b)) * (b), a, b)
#define luai_numpow(a, b) rounded_power(Machine::running(), a, b)
#define lua_number2int(to, number) ((to) = truncate_number<int>(number))
#define lua_number2integer(to, number) ((to) = truncate_number<lua_Integer>(number))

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

std::vector<std::string_view> list_constant_blocks(const lua_State* state) {
  std::vector<std::string_view> blocks;
  const auto add = [&blocks](const auto* first, int count) {
    if (count == 0) return;
    blocks.emplace_back(reinterpret_cast<const char*>(first),
                        reinterpret_cast<const char*>(first + count));
  };
  const stringtable& strings = G(state)->strt;
  for (int bucket = 0; bucket < strings.size; ++bucket) {
    for (const GCObject* each = strings.hash[bucket]; each != nullptr; each = each->gch.next) {
      add(reinterpret_cast<const char*>(each), static_cast<int>(sizestring(&each->ts.tsv)));
    }
  }
  for (const GCObject* each = G(state)->rootgc; each != nullptr; each = each->gch.next) {
    if (each->gch.tt != LUA_TPROTO) continue;
    const Proto& function = each->p;
    add(&function, 1);
    add(function.code, function.sizecode);
    add(function.k, function.sizek);
    add(function.p, function.sizep);
    add(function.lineinfo, function.sizelineinfo);
    add(function.locvars, function.sizelocvars);
    add(function.upvalues, function.sizeupvalues);
  }
  return blocks;
}

}  // namespace core
}  // namespace annulus::statemachine::kv::redis::lua
