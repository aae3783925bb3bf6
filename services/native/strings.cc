// The native operations on the value of one key: as bytes, as a number, or as a row of bits.
#include <algorithm>
#include <bit>
#include <charconv>
#include <cstring>
#include <optional>

#include "consensus/test_level.h"
#include "services/native/families.h"
#include "services/native/kv_decimal.h"
#include "services/redis/numbers.h"

namespace annulus::statemachine::kv::native {
namespace {

/// Writes part of the value. A gap before that part is filled with zeros.
CommandStatus overwrite(const Operation& op, std::uint64_t offset, Bytes value) {
  const std::uint32_t bytes_max = value_bytes_max_at(op.owner.rules);
  if (offset > bytes_max || offset + value.size() > bytes_max) return CommandStatus::kTooLarge;
  const KvValue old = op.value();
  const std::size_t bytes = std::max<std::size_t>(old.size(), offset + value.size());
  // The pieces stay where they are, so only what lies behind them is stored anew.
  const std::uint32_t pieces_kept = old.size() / kPieceBytes;
  const std::size_t kept = std::size_t{pieces_kept} * kPieceBytes;
  const Bytes in_pieces = value.first(std::min(value.size(), kept - std::min(offset, kept)));
  const Bytes behind = value.subspan(in_pieces.size());
  if (behind.empty() && !in_pieces.empty()) {
    old.for_each_part(kept, old.size() - kept, [](Bytes) {});  // Scripts pay for reading the tail.
    op.table.store_in_pieces(op.owner, op.probe, *op.entry, offset, in_pieces);
    return CommandStatus::kOk;
  }
  const std::span<std::byte> rest = op.context.scratch(bytes - kept);
  old.copy(kept, rest.first(old.size() - kept));
  if (offset > old.size()) std::memset(&rest[old.size() - kept], 0, offset - old.size());
  if (!behind.empty()) {
    std::memcpy(&rest[offset + in_pieces.size() - kept], behind.data(), behind.size());
  }
  const CommandStatus status = op.store(rest, op.expiry(), pieces_kept);
  if (status == CommandStatus::kOk && !in_pieces.empty()) {
    op.table.patch_pieces(op.owner, op.probe.hash, op.command.key, offset, in_pieces);
  }
  return status;
}

void answer_if_stored(const Operation& op, CommandStatus status, std::uint64_t number) {
  status == CommandStatus::kOk ? answer_integer(op.replies, number) : op.done(status);
}

/// The byte that holds the bit in `first`. The value goes on with zeros behind its end.
std::byte byte_with_bit(const Operation& op) {
  const auto offset = static_cast<std::uint64_t>(op.command.first) / 8;
  std::byte byte{};
  if (offset < op.value().size()) op.value().copy(offset, {&byte, 1});
  return byte;
}

/// Cuts the closed range of positions, counted from the end where negative, to those of a value.
/// False if none is left.
bool cut(std::int64_t size, std::int64_t& first, std::int64_t& last) {
  if (first < 0 && last < 0 && first > last) return false;
  if (first < 0) first = std::max<std::int64_t>(first + size, 0);
  if (last < 0) last = std::max<std::int64_t>(last + size, 0);
  last = std::min(last, size - 1);
  return size != 0 && first <= last;
}

std::uint64_t count_ones(Bytes bytes) {
  constexpr std::size_t kStepWords = 8;
  std::uint64_t ones = 0;
  for (; bytes.size() >= kStepWords * sizeof(u64le);
       bytes = bytes.subspan(kStepWords * sizeof(u64le))) {
    const auto* const words = reinterpret_cast<const u64le*>(bytes.data());
    int of_step = 0;
#pragma GCC unroll 8
    for (std::size_t i = 0; i < kStepWords; ++i) of_step += std::popcount(words[i].get());
    ones += static_cast<std::uint64_t>(of_step);
  }
  for (const std::byte byte : bytes) {
    ones += static_cast<std::uint64_t>(std::popcount(std::to_integer<unsigned>(byte)));
  }
  return ones;
}

}  // namespace

void put(const Operation& op) {
  bool is_refused = op.has(kNotExists) && op.entry != nullptr;
  if (op.has(kIfEqual)) [[unlikely]] {
    if (!op.replies.rules().compares_values()) return op.done(CommandStatus::kMalformed);
    if (op.entry == nullptr) return op.done(CommandStatus::kNotFound);
    if (op.entry->is_collection()) return op.done(CommandStatus::kWrongType);
    is_refused |= op.value() != op.command.expected;
  }
  std::uint32_t reply_bytes = 0;
  if (op.has(kReturnOld) && op.entry != nullptr) {
    if (op.entry->is_collection()) return op.done(CommandStatus::kWrongType);
    reply_bytes = 1U + op.entry->value_bytes();
    const std::span<std::byte> room = op.replies.reserve(reply_bytes);
    if (room.size() < reply_bytes) return op.done(CommandStatus::kTooLarge);
    room[0] = std::byte{1};
    op.value().copy(0, room.subspan(1));
  }
  if (is_refused) return op.done(CommandStatus::kRefused, reply_bytes);
  if (op.has(kExists) && op.entry == nullptr) return op.done(CommandStatus::kNotFound);
  const bool is_timed = op.command.op == KvOp::kPutTimed && !op.has(kKeepExpiry);
  const Expiry kept = op.has(kKeepExpiry) ? op.expiry() : kNoExpiry;
  const Expiry expiry = is_timed ? wanted_expiry(op) : kept;
  if (is_timed && op.has_passed(expiry)) {
    op.remove();
  } else if (op.store(op.command.value, expiry) != CommandStatus::kOk) {
    return op.done(CommandStatus::kNoSpace);
  }
  op.done(CommandStatus::kOk, reply_bytes);
}

void read(const Operation& op) {
  if (op.entry == nullptr) return op.done(CommandStatus::kNotFound);
  answer(op.replies, CommandStatus::kOk, op.value(), 0, op.entry->value_bytes());
}

void read_range(const Operation& op) {
  std::int64_t first = op.command.first;
  std::int64_t last = op.command.last;
  if (!cut(op.value().size(), first, last)) return op.done(CommandStatus::kOk);
  answer(op.replies, CommandStatus::kOk, op.value(), static_cast<std::uint32_t>(first),
         static_cast<std::uint32_t>(last - first + 1));
}

void read_length(const Operation& op) { answer_integer(op.replies, op.value().size()); }

void remove(const Operation& op) {
  if (op.entry == nullptr) return op.done(CommandStatus::kNotFound);
  const std::uint32_t bytes = op.command.op == KvOp::kReadAndRemove ? op.entry->value_bytes() : 0;
  if (answer(op.replies, CommandStatus::kOk, op.value(), 0, bytes)) op.remove();
}

void compare_and_set(const Operation& op) {
  if (op.entry == nullptr) return op.done(CommandStatus::kNotFound);
  if (op.value() == op.command.expected) {
    return op.done(op.store(op.command.value, op.has(kForever) ? kNoExpiry : op.expiry()));
  }
  answer(op.replies, CommandStatus::kRefused, op.value(), 0, op.value().size());
}

void increment(const Operation& op) {
  if (op.has(kExists) && op.entry == nullptr) return op.done(CommandStatus::kNotFound);
  std::int64_t value = 0;
  if (op.entry != nullptr &&
      (op.entry->pieces() != 0 || !redis::parse_integer(as_text(op.entry->tail_span()), value))) {
    return answer_refusal(op.replies, KvRefusal::kNotInteger);
  }
  if (__builtin_add_overflow(value, op.command.first, &value) ||
      (consensus::kHasTestLevel && op.replies.feature_level() >= consensus::kTestLevel &&
       __builtin_add_overflow(value, 1, &value))) {
    return answer_refusal(op.replies, KvRefusal::kOverflow);
  }
  std::array<char, kIntegerBytesMax> room;
  const std::string_view text(room.data(), std::to_chars(room.begin(), room.end(), value).ptr);
  answer_if_stored(op, op.store(as_bytes(text), op.expiry()), static_cast<std::uint64_t>(value));
}

void add_decimal(const Operation& op) {
  Int128 sum = 0;
  Int128 summand = 0;
  const bool is_number =
      op.entry == nullptr ||
      (op.entry->pieces() == 0 && parse_decimal(as_text(op.entry->tail_span()), sum));
  if (!is_number || !parse_decimal(as_text(op.command.value), summand)) {
    return answer_refusal(op.replies, KvRefusal::kNotDecimal);
  }
  sum += summand;
  if (!decimal_fits(sum)) return answer_refusal(op.replies, KvRefusal::kOverflow);
  std::array<char, kDecimalBytesMax> room;
  const Bytes text = as_bytes(format_decimal(sum, room));
  const CommandStatus status = op.store(text, op.expiry());
  status == CommandStatus::kOk ? answer(op.replies, status, text) : op.done(status);
}

void write_range(const Operation& op) {
  const Bytes value = op.command.value;
  const bool appends = op.command.op == KvOp::kAppend;
  if (!appends && value.empty()) return read_length(op);
  const std::uint64_t length = op.value().size();
  const std::uint64_t offset = appends ? length : static_cast<std::uint64_t>(op.command.first);
  answer_if_stored(op, overwrite(op, offset, value), std::max(length, offset + value.size()));
}

void write_bit(const Operation& op) {
  const auto bit = static_cast<std::byte>(0x80 >> op.command.first % 8);
  const std::byte old = byte_with_bit(op);
  const std::byte byte = op.command.last == 0 ? old & ~bit : old | bit;
  const auto offset = static_cast<std::uint64_t>(op.command.first) / 8;
  answer_if_stored(op, overwrite(op, offset, {&byte, 1}), (old & bit) != std::byte{} ? 1 : 0);
}

void read_bit(const Operation& op) {
  const auto byte = std::to_integer<std::uint64_t>(byte_with_bit(op));
  answer_integer(op.replies, byte >> (7 - op.command.first % 8) & 1);
}

void count_bits(const Operation& op) {
  const std::int64_t unit = op.has(kBits) ? 8 : 1;  // in a byte
  std::int64_t first = op.command.first;
  std::int64_t last = op.command.last;
  if (!cut(op.value().size() * unit, first, last)) return answer_integer(op.replies, 0);
  const std::int64_t first_byte = first / unit;
  std::uint64_t ones = 0;
  std::optional<std::byte> front;
  std::byte back{};
  op.value().for_each_part(static_cast<std::size_t>(first_byte),
                           static_cast<std::size_t>(last / unit - first_byte + 1), [&](Bytes part) {
                             ones += count_ones(part);
                             if (!front) front = part.front();
                             back = part.back();
                           });
  if (unit == 8) {
    const std::array outside = {*front & ~static_cast<std::byte>(0xff >> first % 8),
                                back & static_cast<std::byte>(0x7f >> last % 8)};
    ones -= count_ones(outside);
  }
  answer_integer(op.replies, ones);
}

}  // namespace annulus::statemachine::kv::native
