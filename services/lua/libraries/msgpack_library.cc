// The library `cmsgpack`, which converts between values and MessagePack as that of Redis does. It
// knows neither the binary nor the extension types.
#include <bit>
#include <cmath>

#include "services/lua/libraries/library.h"

// NOLINTBEGIN(misc-no-recursion)
namespace annulus::statemachine::kv::redis::lua {
namespace {

/// The first byte of a value. Wider variants follow each of the tags that name a width.
enum PackTag : std::uint8_t {
  kPackShortMap = 0x80,
  kPackShortArray = 0x90,
  kPackShortText = 0xa0,
  kPackNil = 0xc0,
  kPackFalse = 0xc2,
  kPackTrue = 0xc3,
  kPackFloat = 0xca,
  kPackDouble = 0xcb,
  kPackUnsigned8 = 0xcc,
  kPackSigned8 = 0xd0,
  kPackText8 = 0xd9,
  kPackArray16 = 0xdc,
  kPackMap16 = 0xde,
  kPackShortNegative = 0xe0,
};

class Packer {
 public:
  explicit Packer(lua_State* state) : state_(state), bytes_(state) {}

  /// `index` is positive. Tables that are nested too deeply become nil, which also ends cycles.
  void add_value(int index, int depth) {
    constexpr int kPackedDepthMax = 16;
    charge(4);
    const int type = lua_type(state_, index);
    if (type == LUA_TSTRING) return add_text(text_at(state_, index));
    if (type == LUA_TNUMBER) return add_number(lua_tonumber(state_, index));
    if (type == LUA_TTABLE && depth < kPackedDepthMax) return add_table(index, depth + 1);
    if (type != LUA_TBOOLEAN) return add_tagged(kPackNil);
    add_tagged(lua_toboolean(state_, index) != 0 ? kPackTrue : kPackFalse);
  }

  void push() { bytes_.push(); }

 private:
  void add_tagged(std::uint64_t tag, std::uint64_t bits = 0, unsigned bytes = 0) {
    char* to = bytes_.extend(1 + bytes);
    *to++ = static_cast<char>(tag);
    while (bytes-- > 0) *to++ = static_cast<char>(bits >> (8 * bytes));
  }

  /// Chooses the narrowest variant of `tag`, which has `bytes`, in which `magnitude` fits.
  void add_narrowest(unsigned tag, unsigned bytes, std::uint64_t magnitude, std::uint64_t bits) {
    for (; bytes < 8 && magnitude >> (8 * bytes) != 0; bytes *= 2) ++tag;
    add_tagged(tag, bits, bytes);
  }

  void add_text(std::string_view text) {
    text.size() < 32 ? add_tagged(kPackShortText + text.size())
                     : add_narrowest(kPackText8, 1, text.size(), text.size());
    bytes_.add(text);
  }

  void add_number(double number) {
    const std::int64_t integer = to_integer(number);
    const auto bits = static_cast<std::uint64_t>(integer);
    if (static_cast<double>(integer) == number) {
      if (integer >= -32 && integer < 128) return add_tagged(bits);
      if (integer > 0) return add_narrowest(kPackUnsigned8, 1, bits, bits);
      return add_narrowest(kPackSigned8, 1, ~bits << 1U, bits);
    }
    const auto narrow = static_cast<float>(number);
    if (narrow == number) return add_tagged(kPackFloat, std::bit_cast<std::uint32_t>(narrow), 4);
    add_tagged(kPackDouble, std::bit_cast<std::uint64_t>(number), 8);
  }

  void add_table(int index, int depth) {
    luaL_checkstack(state_, 3, "in cmsgpack.pack");
    const int top = lua_gettop(state_);
    std::uint64_t count = 0;
    double largest = 0;
    bool has_only_indexes = true;
    for (lua_pushnil(state_); lua_next(state_, index) != 0; lua_pop(state_, 1), ++count) {
      charge(4);
      const double key = lua_type(state_, -2) == LUA_TNUMBER ? lua_tonumber(state_, -2) : 0;
      has_only_indexes &= key >= 1 && key == std::floor(key);
      largest = std::fmax(largest, key);
    }
    const bool is_array = has_only_indexes && largest == static_cast<double>(count);
    count < 16 ? add_tagged((is_array ? kPackShortArray : kPackShortMap) + count)
               : add_narrowest(is_array ? kPackArray16 : kPackMap16, 2, count, count);
    if (is_array) {
      for (std::uint64_t i = 1; i <= count; ++i, lua_pop(state_, 1)) {
        lua_rawgeti(state_, index, static_cast<int>(i));
        add_value(top + 1, depth);
      }
      return;
    }
    for (lua_pushnil(state_); lua_next(state_, index) != 0; lua_pop(state_, 1)) {
      add_value(top + 1, depth);
      add_value(top + 2, depth);
    }
  }

  lua_State* state_;
  TextBuilder bytes_;
};

class Unpacker {
 public:
  Unpacker(lua_State* state, std::string_view bytes) : state_(state), rest_(bytes) {}

  std::size_t bytes_left() const { return rest_.size(); }

  void push_value(int depth) {
    charge(8);
    if (depth > kNestingMax) fail(state_, "Input is nested more than %d deep.", kNestingMax);
    luaL_checkstack(state_, 2,
                    "too many return values at once; use unpack_one or unpack_limit instead.");
    const auto tag = static_cast<unsigned>(take_bits(1));
    if (tag < kPackShortMap || tag >= kPackShortNegative) {
      return lua_pushnumber(state_, static_cast<std::int8_t>(tag));
    }
    if (tag < kPackShortArray) return push_map(tag - kPackShortMap, depth);
    if (tag < kPackShortText) return push_array(tag - kPackShortArray, depth);
    if (tag < kPackNil) return push_text(state_, take(tag - kPackShortText));
    if (tag >= kPackMap16) return push_map(take_bits(2U << (tag - kPackMap16)), depth);
    if (tag >= kPackArray16) return push_array(take_bits(2U << (tag - kPackArray16)), depth);
    if (tag >= kPackText8) return push_text(state_, take(take_bits(1U << (tag - kPackText8))));
    if (tag == kPackNil) return lua_pushnil(state_);
    if (tag == kPackFalse || tag == kPackTrue) return lua_pushboolean(state_, tag == kPackTrue);
    lua_pushnumber(state_, take_number(tag));
  }

 private:
  std::string_view take(std::size_t bytes) {
    if (bytes > rest_.size()) fail(state_, "Missing bytes in input.");
    const std::string_view taken = rest_.substr(0, bytes);
    rest_.remove_prefix(bytes);
    return taken;
  }

  std::uint64_t take_bits(std::size_t bytes) {
    std::uint64_t bits = 0;
    for (const char byte : take(bytes)) bits = bits << 8U | static_cast<std::uint8_t>(byte);
    return bits;
  }

  double take_number(unsigned tag) {
    if (tag == kPackFloat) return std::bit_cast<float>(static_cast<std::uint32_t>(take_bits(4)));
    if (tag == kPackDouble) return std::bit_cast<double>(take_bits(8));
    if (tag < kPackUnsigned8 || tag > kPackSigned8 + 3) fail(state_, "Bad data format in input.");
    const unsigned bytes = 1U << (tag - kPackUnsigned8) % 4;
    // As in Redis, an unsigned number of 64 bits is read as a signed one.
    const unsigned unused_bits = tag < kPackSigned8 ? 0 : 64 - 8 * bytes;
    return static_cast<double>(static_cast<std::int64_t>(take_bits(bytes) << unused_bits) >>
                               unused_bits);
  }

  void push_array(std::uint64_t count, int depth) {
    lua_newtable(state_);
    for (std::uint64_t i = 1; i <= count; ++i) {
      push_value(depth + 1);
      lua_rawseti(state_, -2, static_cast<int>(i));
    }
  }

  void push_map(std::uint64_t count, int depth) {
    lua_newtable(state_);
    for (std::uint64_t i = 0; i < count; ++i) {
      push_value(depth + 1);
      push_value(depth + 1);
      lua_rawset(state_, -3);
    }
  }

  lua_State* state_;
  std::string_view rest_;
};

int msgpack_pack(lua_State* state) {
  const int arguments = lua_gettop(state);
  luaL_argcheck(state, arguments != 0, 0, "MessagePack pack needs input.");
  Packer packer(state);
  for (int index = 1; index <= arguments; ++index) packer.add_value(index, 0);
  packer.push();
  return 1;
}

/// Without a limit and an offset this returns all values. Otherwise the next offset precedes them.
int unpack_values(lua_State* state, lua_Integer limit, lua_Integer offset) {
  const std::string_view bytes = check_text(state, 1);
  const auto size = static_cast<lua_Integer>(bytes.size());
  if (offset < 0 || limit < 0) {
    fail(state, "Invalid request to unpack with offset of %d and limit of %d.",
         static_cast<int>(offset), static_cast<int>(limit));
  }
  if (offset > size) {
    fail(state, "Start offset %d greater than input length %d.", static_cast<int>(offset),
         static_cast<int>(size));
  }
  const bool takes_all = limit == 0 && offset == 0;
  lua_settop(state, 1);
  Unpacker unpacker(state, bytes.substr(static_cast<std::size_t>(offset)));
  while (unpacker.bytes_left() != 0 && (takes_all || limit-- > 0)) unpacker.push_value(0);
  if (takes_all) return lua_gettop(state) - 1;
  const auto left = static_cast<lua_Integer>(unpacker.bytes_left());
  lua_pushinteger(state, left == 0 ? -1 : size - left);
  lua_replace(state, 1);
  return lua_gettop(state);
}

int msgpack_unpack(lua_State* state) { return unpack_values(state, 0, 0); }

int msgpack_unpack_one(lua_State* state) {
  return unpack_values(state, 1, luaL_optinteger(state, 2, 0));
}

int msgpack_unpack_limit(lua_State* state) {
  const lua_Integer limit = luaL_checkinteger(state, 2);
  return unpack_values(state, limit, luaL_optinteger(state, 3, 0));
}

}  // namespace

void push_msgpack_library(lua_State* state) {
  lua_createtable(state, 0, 4);
  set_functions(state, {{"pack", msgpack_pack},
                        {"unpack", msgpack_unpack},
                        {"unpack_limit", msgpack_unpack_limit},
                        {"unpack_one", msgpack_unpack_one}});
}

}  // namespace annulus::statemachine::kv::redis::lua
// NOLINTEND(misc-no-recursion)
