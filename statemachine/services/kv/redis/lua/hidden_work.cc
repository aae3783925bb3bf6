#include "statemachine/services/kv/redis/lua/hidden_work.h"

#include <algorithm>
#include <cstring>
#include <utility>

namespace annulus::statemachine::kv::redis::lua {
namespace {

/// The start of a lua_State.
struct ThreadHead {
  const void* next;
  std::uint8_t type;
  const char* top;
  const char* base;
  const void* global;
  const void* frame;
  const std::uint32_t* next_instruction;
};
constexpr std::ptrdiff_t kStackSlotBytes = 16;

/// The bytes of a string and a zero follow it.
struct StringHead {
  const void* next;
  std::uint8_t type;
  std::uint8_t color;  // never 0, unlike this byte in an array of values
  std::uint32_t hash;
  std::size_t bytes;
};
constexpr std::size_t kFullyHashedBytesMax = 31;

enum Opcode : std::uint32_t {
  kOpAdd = 12,
  kOpNegate = 18,
  kOpConcat = 21,
  kOpLess = 24,
  kOpLessOrEqual = 25,
};
/// Operands from here on name constants.
constexpr std::uint32_t kFirstConstant = 256;

template <typename Head>
Head head_at(const void* address) {
  Head head;
  std::memcpy(&head, address, sizeof(head));
  return head;
}

/// In a hook, the registers of the running function are the stack.
int type_in(lua_State* state, std::uint32_t operand) {
  const int index = static_cast<int>(operand) + 1;
  return operand < kFirstConstant && index <= lua_gettop(state) ? lua_type(state, index) : LUA_TNIL;
}

std::uint64_t string_bytes_in(lua_State* state, std::uint32_t operand) {
  return type_in(state, operand) == LUA_TSTRING ? lua_objlen(state, static_cast<int>(operand) + 1)
                                                : 0;
}

}  // namespace

bool has_expected_layout(lua_State* state) {
  lua_pushliteral(state, "string");
  const auto text = head_at<StringHead>(lua_tostring(state, -1) - sizeof(StringHead));
  const auto thread = head_at<ThreadHead>(state);
  const bool is_expected = text.type == LUA_TSTRING && text.color != 0 && text.bytes == 6 &&
                           thread.type == LUA_TTHREAD &&
                           thread.top - thread.base == lua_gettop(state) * kStackSlotBytes;
  lua_pop(state, 1);
  return is_expected;
}

std::uint64_t price_of_next_instruction(lua_State* state) {
  constexpr std::uint64_t kNumberFormatPrice = 40;
  const std::uint32_t instruction = head_at<ThreadHead>(state).next_instruction[-1];
  const std::uint32_t opcode = instruction & 0x3fU;
  const std::uint32_t first = instruction >> 23U;
  const std::uint32_t second = instruction >> 14U & 0x1ffU;
  const auto values = static_cast<std::uint64_t>(lua_gettop(state));
  std::uint64_t price = values > kFirstConstant ? values / 2 : 1;
  if (opcode == kOpConcat) {
    for (std::uint32_t operand = first; operand <= second; ++operand) {
      price += type_in(state, operand) == LUA_TNUMBER ? kNumberFormatPrice
                                                      : 2 + string_bytes_in(state, operand) / 64;
    }
  } else if (opcode == kOpLess || opcode == kOpLessOrEqual) {
    price += std::min(string_bytes_in(state, first), string_bytes_in(state, second)) / 64;
  } else if (opcode >= kOpAdd && opcode <= kOpNegate) {
    price += string_bytes_in(state, first) / 4;
    if (opcode != kOpNegate) price += string_bytes_in(state, second) / 4;
  }
  return price;
}

void StringWatch::reset() {
  if (longest_bytes_ != 0) tallies_ = {};
  block_ = nullptr;
  longest_bytes_ = 0;
}

void StringWatch::on_new_block(void* block, std::size_t bytes) {
  if (bytes <= sizeof(StringHead) + kFullyHashedBytesMax + 1) return;
  // What an earlier script has left here must not look like a string.
  std::memset(block, 0, sizeof(StringHead));
  block_ = block;
  block_bytes_ = bytes;
}

std::uint64_t StringWatch::settle() {
  if (block_ == nullptr) return 0;
  const auto head = head_at<StringHead>(std::exchange(block_, nullptr));
  if (head.type != LUA_TSTRING || head.color == 0 ||
      head.bytes != block_bytes_ - sizeof(StringHead) - 1) {
    return 0;
  }
  longest_bytes_ = std::max(longest_bytes_, head.bytes);
  Tally& tally = tallies_[head.hash % tallies_.size()];
  if (tally.hash != head.hash) tally = {head.hash, 0};
  return tally.strings++ * (1 + head.bytes / 512);
}

}  // namespace annulus::statemachine::kv::redis::lua
