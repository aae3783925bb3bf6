#include "services/redis/strings/bit_fields.h"

#include <algorithm>
#include <array>
#include <iterator>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "services/native/kv_decimal.h"
#include "services/redis/command_table.h"
#include "services/redis/executor.h"

namespace annulus::statemachine::kv::redis {
namespace {

enum class FieldAction : std::uint8_t { kGet, kSet, kIncrement };
enum class FieldOverflow : std::uint8_t { kWrap, kSaturate, kFail };

struct FieldOperation {
  FieldAction action{};
  FieldOverflow overflow{};
  bool is_signed = false;
  std::uint32_t bits = 0;
  std::uint64_t offset = 0;
  std::int64_t operand = 0;

  std::string_view parse_place(std::string_view type, std::string_view place);
  std::uint64_t end_byte() const { return (offset + bits + 7) / 8; }
  /// The value that the lowest `bits` bits of `raw` stand for.
  std::int64_t value_of(std::uint64_t raw) const {
    raw <<= 64 - bits;
    return is_signed ? static_cast<std::int64_t>(raw) >> (64 - bits)
                     : static_cast<std::int64_t>(raw >> (64 - bits));
  }
  /// Returns what is to be written, or nothing if it does not fit and must not wrap or saturate.
  std::optional<std::int64_t> result_from(std::int64_t old) const;
};

std::string_view FieldOperation::parse_place(std::string_view type, std::string_view place) {
  is_signed = type.starts_with('i');
  std::int64_t width = 0;
  if ((!is_signed && !type.starts_with('u')) || !parse_integer(type.substr(1), width) ||
      width < 1 || width > (is_signed ? 64 : 63)) {
    return "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported "
           "but i64 is.";
  }
  bits = static_cast<std::uint32_t>(width);
  const bool counts_fields = place.starts_with('#');
  std::int64_t number = 0;
  if (!parse_integer(place.substr(counts_fields ? 1 : 0), number) || number < 0 ||
      number >= kBitsOfRedis) {
    return kBadBitOffset;
  }
  if (counts_fields) number *= width;
  offset = static_cast<std::uint64_t>(number);
  return number < kBitsOfRedis ? std::string_view() : kBadBitOffset;
}

std::optional<std::int64_t> FieldOperation::result_from(std::int64_t old) const {
  Int128 wanted = operand;
  if (action == FieldAction::kIncrement) wanted += old;
  // To Redis a negative number that is stored in an unsigned field is a very large one.
  if (action == FieldAction::kSet && !is_signed) wanted = static_cast<std::uint64_t>(operand);
  const Int128 highest = (Int128{1} << (is_signed ? bits - 1 : bits)) - 1;
  const Int128 fitting = std::clamp<Int128>(wanted, is_signed ? -highest - 1 : 0, highest);
  if (fitting == wanted || overflow == FieldOverflow::kSaturate) {
    return static_cast<std::int64_t>(fitting);
  }
  if (overflow == FieldOverflow::kFail) return std::nullopt;
  return value_of(static_cast<std::uint64_t>(wanted));
}

struct FieldProgram {
  std::vector<FieldOperation> operations;
  std::uint64_t written_end = 0;  // of the bytes that they may write; 0 if they only read

  /// Returns the error for the client, or nothing.
  std::string_view parse(Arguments arguments);
};

std::string_view FieldProgram::parse(Arguments arguments) {
  constexpr std::array<std::string_view, 3> kActions = {"GET", "SET", "INCRBY"};
  constexpr std::array<std::string_view, 3> kOverflows = {"WRAP", "SAT", "FAIL"};
  const auto index_in = [](const auto& names, std::string_view word) {
    const auto is_word = [word](std::string_view name) { return equals_ignoring_case(name, word); };
    return static_cast<std::uint8_t>(std::ranges::find_if(names, is_word) - names.begin());
  };
  FieldOverflow overflow = FieldOverflow::kWrap;
  for (Arguments rest = arguments.subspan(2); !rest.empty();) {
    if (rest.size() >= 2 && equals_ignoring_case(rest[0], "OVERFLOW")) {
      overflow = FieldOverflow{index_in(kOverflows, rest[1])};
      if (overflow > FieldOverflow::kFail) return "ERR Invalid OVERFLOW type specified";
      rest = rest.subspan(2);
      continue;
    }
    FieldOperation operation{FieldAction{index_in(kActions, rest[0])}, overflow};
    const bool writes = operation.action != FieldAction::kGet;
    const std::size_t words = writes ? 4 : 3;
    if (operation.action > FieldAction::kIncrement || rest.size() < words) return kSyntaxError;
    const std::string_view error = operation.parse_place(rest[1], rest[2]);
    if (!error.empty()) return error;
    if (writes) {
      if (!parse_integer(rest[3], operation.operand)) return kNotInteger;
      written_end = std::max(written_end, operation.end_byte());
    }
    operations.push_back(operation);
    rest = rest.subspan(words);
  }
  return {};
}

/// A string of which the ranges that a program may write are copied, so that they can be changed.
/// Behind its end are zeros.
class EditedBits {
 public:
  /// The copied bytes by their offset. At least kPieceBytes lie between two ranges.
  using Ranges = std::map<std::uint64_t, std::string>;

  EditedBits(const KvValue& value, const FieldProgram& program)
      : value_(value), is_changed_(program.written_end > value.size()) {
    std::vector<std::pair<std::uint64_t, std::uint64_t>> written;
    for (const FieldOperation& operation : program.operations) {
      if (operation.action == FieldAction::kGet) continue;
      written.emplace_back(operation.offset / 8, operation.end_byte());
    }
    std::ranges::sort(written);
    for (auto next = written.begin(); next != written.end();) {
      auto [first, end] = *next;
      for (; next != written.end() && next->first < end + kPieceBytes; ++next) {
        end = std::max(end, next->second);
      }
      std::string& bytes = ranges_[first] = std::string(end - first, '\0');
      if (first >= value.size()) continue;
      const std::size_t present = std::min<std::uint64_t>(end, value.size()) - first;
      value.copy(first, std::as_writable_bytes(std::span{bytes}).first(present));
    }
  }

  std::uint64_t read(std::uint64_t offset, std::uint32_t bits) const {
    std::uint64_t raw = 0;
    std::uint32_t byte = 0;
    for (std::uint64_t at = offset; at < offset + bits; ++at) {
      if (at == offset || at % 8 == 0) byte = byte_at(at / 8);
      raw = raw << 1U | (byte >> (7 - at % 8) & 1U);
    }
    return raw;
  }
  void write(std::uint64_t offset, std::uint32_t bits, std::uint64_t raw) {
    auto& [first, bytes] = *std::prev(ranges_.upper_bound(offset / 8));
    for (std::uint64_t at = offset + bits; at-- > offset; raw >>= 1U) {
      char& byte = bytes[at / 8 - first];
      const auto mask = static_cast<char>(0x80U >> at % 8);
      if (((byte & mask) != 0) == ((raw & 1U) != 0)) continue;
      byte = static_cast<char>(byte ^ mask);
      is_changed_ = true;
    }
  }
  bool is_changed() const { return is_changed_; }
  const Ranges& ranges() const { return ranges_; }

 private:
  std::uint8_t byte_at(std::uint64_t index) const {
    if (const auto behind = ranges_.upper_bound(index); behind != ranges_.begin()) {
      const auto& [first, bytes] = *std::prev(behind);
      if (index - first < bytes.size()) return static_cast<std::uint8_t>(bytes[index - first]);
    }
    std::byte byte{};
    if (index < value_.size()) value_.copy(index, {&byte, 1});
    return std::to_integer<std::uint8_t>(byte);
  }

  const KvValue value_;
  Ranges ranges_;
  bool is_changed_;
};

void run_field_operation(const FieldOperation& operation, EditedBits& bits, Output& reply) {
  const std::int64_t old = operation.value_of(bits.read(operation.offset, operation.bits));
  if (operation.action == FieldAction::kGet) return reply.integer(old);
  const std::optional<std::int64_t> result = operation.result_from(old);
  if (!result) return reply.null();
  bits.write(operation.offset, operation.bits, static_cast<std::uint64_t>(*result));
  reply.integer(operation.action == FieldAction::kSet ? old : *result);
}

/// A SETRANGE of the last range gives the value its length, and is the only step that can fail.
/// bitfield_growth() covers what it reserves.
void write_ranges_back(Call& call, const EditedBits::Ranges& ranges) {
  const auto last = std::prev(ranges.end());
  const NumberText place(last->first);
  const std::array<std::string_view, 4> arguments = {"SETRANGE", call[1], place.view(),
                                                     last->second};
  std::array<char, 256> memory{};
  Output reply(memory, false);
  call.executor().execute_nested(*find_command(arguments[0]), arguments, reply);
  if (reply.written().starts_with('-')) {
    call.reply().clear();
    return call.reply().raw(reply.written());
  }
  for (auto range = ranges.begin(); range != last; ++range) {
    call.keys().amend_string(call[1], static_cast<std::uint32_t>(range->first), range->second);
  }
  call.notify(kStringEvents, "setbit", call[1]);
}

}  // namespace

void bitfield(Call& call) {
  FieldProgram program;
  const std::string_view error = program.parse(call.arguments());
  if (!error.empty()) return call.error(error);
  if (program.written_end != 0 && !call.command().has(kWrites)) {
    return call.error("ERR BITFIELD_RO only supports the GET subcommand");
  }
  if (call.keys().type_of(call[1]).value_or(KvType::kString) != KvType::kString) {
    return call.error(kWrongTypeError);
  }
  if (program.written_end > kValueBytesMax) {
    return call.limit_error("ERR value is too large: " + std::to_string(program.written_end) +
                            " bytes, at most " + std::to_string(kValueBytesMax) +
                            "; keep it in several keys");
  }
  EditedBits bits(call.keys().string(call[1]), program);
  call.reply().array(program.operations.size());
  for (const FieldOperation& operation : program.operations) {
    run_field_operation(operation, bits, call.reply());
  }
  if (bits.is_changed() && !call.reply().overflowed()) write_ranges_back(call, bits.ranges());
}

KeyRights bitfield_rights(Arguments arguments) {
  FieldProgram program;
  const bool only_reads = program.parse(arguments).empty() && program.written_end == 0;
  return only_reads ? kReadRight : kReadRight | kWriteRight;
}

std::uint32_t bitfield_growth(Arguments arguments) {
  FieldProgram program;
  if (!program.parse(arguments).empty() || program.written_end == 0 ||
      program.written_end > kValueBytesMax) {
    return 0;
  }
  return entry_weight(arguments[1].size() + kMarkedPrefixBytes, program.written_end);
}

}  // namespace annulus::statemachine::kv::redis
