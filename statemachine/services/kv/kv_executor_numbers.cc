// Commands that take a value for a decimal number, or for a row of bits.
#include <bit>
#include <cstring>

#include "statemachine/services/kv/kv_answers.h"
#include "statemachine/services/kv/kv_decimal.h"
#include "statemachine/services/kv/kv_executor.h"

namespace annulus::statemachine::kv {

void KvExecutor::add_decimal(const KvCommand& command, const KvTable::Probe& probe,
                             Replies& replies) {
  const KvEntry* const entry = table_.find(probe, command.key);
  const auto parse = [](Bytes text, Int128& value) {
    return parse_decimal({reinterpret_cast<const char*>(text.data()), text.size()}, value);
  };
  Int128 sum = 0;
  Int128 summand = 0;
  const bool number = entry == nullptr || (entry->pieces() == 0 && parse(entry->tail_span(), sum));
  if (!number || !parse(command.value, summand)) {
    return answer_refusal(replies, KvRefusal::kNotDecimal);
  }
  sum += summand;
  if (!decimal_fits(sum)) return answer_refusal(replies, KvRefusal::kOverflow);
  std::array<char, kDecimalBytesMax> room;
  const Bytes text = std::as_bytes(std::span{format_decimal(sum, room)});
  if (!store(probe, command.key, text, expiry_of(entry))) {
    return replies.done(CommandStatus::kNoSpace);
  }
  answer(replies, CommandStatus::kOk, text);
}

void KvExecutor::write_bit(const KvCommand& command, const KvTable::Probe& probe,
                           Replies& replies) {
  const auto offset = static_cast<std::uint64_t>(command.first) / 8;
  const auto bit = static_cast<std::byte>(0x80 >> command.first % 8);
  const KvValue old = table_.value_of(table_.find(probe, command.key));
  std::byte byte{};
  if (offset < old.size()) old.copy(offset, {&byte, 1});
  const bool was = (byte & bit) != std::byte{};
  byte = command.last == 0 ? byte & ~bit : byte | bit;
  std::size_t bytes = 0;
  const CommandStatus status = overwrite(probe, command.key, offset, {&byte, 1}, bytes);
  if (status != CommandStatus::kOk) return replies.done(status);
  answer_integer(replies, was ? 1 : 0);
}

void KvExecutor::read_bit(const KvCommand& command, const KvTable::Probe& probe, Replies& replies) {
  const auto offset = static_cast<std::uint64_t>(command.first) / 8;
  const KvValue value = table_.value_of(table_.find(probe, command.key));
  std::byte byte{};
  if (offset < value.size()) value.copy(offset, {&byte, 1});
  answer_integer(replies, std::to_integer<std::uint64_t>(byte) >> (7 - command.first % 8) & 1);
}

void KvExecutor::count_bits(const KvCommand& command, const KvTable::Probe& probe,
                            Replies& replies) {
  const KvValue value = table_.value_of(table_.find(probe, command.key));
  const std::int64_t unit = (command.flags & kBits) != 0 ? 8 : 1;  // in a byte
  std::int64_t first = command.first;
  std::int64_t last = command.last;
  if (!cut(value.size() * unit, first, last)) return answer_integer(replies, 0);
  const std::int64_t first_byte = first / unit;
  const std::span<std::byte> bytes =
      scratch(static_cast<std::size_t>(last / unit - first_byte + 1));
  value.copy(static_cast<std::size_t>(first_byte), bytes);
  if (unit == 8) {
    bytes.front() &= static_cast<std::byte>(0xff >> first % 8);
    bytes.back() &= static_cast<std::byte>(0xff << (7 - last % 8));
  }
  std::uint64_t ones = 0;
  std::size_t at = 0;
  for (; at + 8 <= bytes.size(); at += 8) {
    std::uint64_t word = 0;
    std::memcpy(&word, &bytes[at], 8);
    ones += static_cast<std::uint64_t>(std::popcount(word));
  }
  for (; at < bytes.size(); ++at) {
    ones += static_cast<std::uint64_t>(std::popcount(std::to_integer<unsigned>(bytes[at])));
  }
  answer_integer(replies, ones);
}

}  // namespace annulus::statemachine::kv
