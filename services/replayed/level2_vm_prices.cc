#include "services/replayed/level2_vm_prices.h"

#include <algorithm>
#include <cstring>
#include <utility>

namespace annulus::statemachine::kv::redis::lua {
inline namespace core {
#include <lopcodes.h>
#include <lstate.h>
}  // namespace core

namespace {

constexpr std::size_t kFullyHashedBytesMax = 31;

/// In a hook, the registers of the running function are the stack.
int type_in(lua_State* state, int operand) {
  return !ISK(operand) && operand < lua_gettop(state) ? lua_type(state, operand + 1) : LUA_TNIL;
}

std::uint64_t string_bytes_in(lua_State* state, int operand) {
  return type_in(state, operand) == LUA_TSTRING ? lua_objlen(state, operand + 1) : 0;
}

std::uint64_t price_of_next_instruction(lua_State* state) {
  constexpr std::uint64_t kNumberFormatPrice = 40;
  const Instruction instruction = state->savedpc[-1];
  const OpCode opcode = GET_OPCODE(instruction);
  const int first = GETARG_B(instruction);
  const int second = GETARG_C(instruction);
  const auto values = static_cast<std::uint64_t>(lua_gettop(state));
  std::uint64_t price = values > 256 ? values / 2 : 1;
  if (opcode == OP_CONCAT) {
    for (int operand = first; operand <= second; ++operand) {
      price += type_in(state, operand) == LUA_TNUMBER ? kNumberFormatPrice
                                                      : 2 + string_bytes_in(state, operand) / 64;
    }
  } else if (opcode == OP_LT || opcode == OP_LE) {
    price += std::min(string_bytes_in(state, first), string_bytes_in(state, second)) / 64;
  } else if (opcode >= OP_ADD && opcode <= OP_UNM) {
    price += string_bytes_in(state, first) / 4;
    if (opcode != OP_UNM) price += string_bytes_in(state, second) / 4;
  }
  return price;
}

}  // namespace

void Level2VmPrices::start(lua_State* state, lua_Hook hook) {
  if (longest_bytes_ != 0) tallies_ = {};
  block_ = nullptr;
  longest_bytes_ = 0;
  interval_seed_ = 0;
  hook_ = hook;
  arm(state);
}

std::uint64_t Level2VmPrices::on_hook(lua_State* state) {
  return static_cast<std::uint64_t>(lua_gethookcount(state)) * price_of_next_instruction(state);
}

/// The intervals vary, so that the samples reach every instruction of a loop. They shrink as
/// strings grow, so that one unlucky sample does not use up the budget.
void Level2VmPrices::arm(lua_State* state) {
  constexpr std::size_t kSampledBytesMax = 64U << 20U;
  const std::size_t most = std::clamp<std::size_t>(kSampledBytesMax / (longest_bytes_ + 1), 1, 256);
  interval_seed_ = interval_seed_ * 1'664'525 + 1'013'904'223;
  const auto interval = static_cast<int>(1 + ((interval_seed_ >> 16U) * most >> 16U));
  lua_sethook(state, hook_, LUA_MASKCOUNT, interval);
}

void Level2VmPrices::on_new_block(void* block, std::size_t bytes) {
  if (bytes <= sizeof(TString) + kFullyHashedBytesMax + 1) return;
  // What an earlier script has left here must not look like a string.
  std::memset(block, 0, sizeof(TString));
  block_ = block;
  block_bytes_ = bytes;
}

/// The mark of a string is never 0, unlike that byte in an array of values.
std::uint64_t Level2VmPrices::settle() {
  if (block_ == nullptr) return 0;
  const auto& head = static_cast<const TString*>(std::exchange(block_, nullptr))->tsv;
  if (head.tt != LUA_TSTRING || head.marked == 0 ||
      head.len != block_bytes_ - sizeof(TString) - 1) {
    return 0;
  }
  longest_bytes_ = std::max(longest_bytes_, head.len);
  Tally& tally = tallies_[head.hash % tallies_.size()];
  if (tally.hash != head.hash) tally = {head.hash, 0};
  return tally.strings++ * (1 + head.len / 512);
}

}  // namespace annulus::statemachine::kv::redis::lua
