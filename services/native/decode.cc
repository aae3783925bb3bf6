#include "services/native/decode.h"

#include "services/native/operation_table.h"

namespace annulus::statemachine::kv {

namespace {

std::int64_t read_integer(const std::byte* from) {
  return static_cast<std::int64_t>(reinterpret_cast<const u64le*>(from)->get());
}

bool is_wide(const KvHead& head) { return (head.wide & 1U) != 0; }

/// The greatest lengths, by the form of the body: what was too large once stays so.
struct Limits {
  std::size_t key_bytes;
  std::size_t value_bytes;
};
constexpr Limits limits_of(bool wide, std::uint32_t value_bytes_max) {
  return wide ? Limits{kKeyBytesMax, value_bytes_max}
              : Limits{kNarrowKeyBytesMax, kNarrowValueBytesMax};
}

CommandStatus decode_items(Bytes rest, const KvHead& head, KvCommand& command,
                           std::uint32_t value_bytes_max) {
  const bool pairs = has_pairs(command.op);
  const bool wide = is_wide(head);
  const bool two = command.op == KvOp::kMove || command.op == KvOp::kCopy;
  if (head.key_bytes != 0 || head.value_bytes != 0 || head.extra == 0 || (two && head.extra != 2)) {
    return CommandStatus::kMalformed;
  }
  command.items = rest;
  command.item_count = head.extra;
  command.wide_items = wide;
  const Limits limits = limits_of(wide, value_bytes_max);
  bool too_large = false;
  for (std::uint32_t i = 0; i < head.extra; ++i) {
    if (rest.size() < (wide ? sizeof(KvWideItem) : sizeof(KvItem))) {
      return CommandStatus::kMalformed;
    }
    const bool zero = wide ? reinterpret_cast<const KvWideItem*>(rest.data())->zero ==
                                 decltype(KvWideItem::zero){}
                           : reinterpret_cast<const KvItem*>(rest.data())->reserved == 0;
    const ItemLengths lengths = lengths_of(rest.data(), wide);
    const std::size_t bytes = lengths.head_bytes + lengths.key_bytes + lengths.value_bytes;
    if (rest.size() < bytes || !zero || lengths.key_bytes == 0 ||
        (!pairs && lengths.value_bytes != 0)) {
      return CommandStatus::kMalformed;
    }
    too_large |= lengths.key_bytes > limits.key_bytes || lengths.value_bytes > limits.value_bytes;
    rest = rest.subspan(bytes);
  }
  if (!rest.empty()) return CommandStatus::kMalformed;
  return too_large ? CommandStatus::kTooLarge : CommandStatus::kOk;
}

/// Takes the lengths from the head, or from the one behind it. False if there is none, or it says
/// what it must not.
bool read_lengths(const KvHead& head, Bytes& rest, std::size_t& key_bytes, std::size_t& value_bytes,
                  std::size_t& expected_bytes) {
  key_bytes = head.key_bytes;
  value_bytes = head.value_bytes;
  expected_bytes = head.extra;
  if (!is_wide(head)) return true;
  if ((key_bytes | value_bytes | expected_bytes) != 0 || rest.size() < sizeof(KvWideHead)) {
    return false;
  }
  const auto& lengths = *reinterpret_cast<const KvWideHead*>(rest.data());
  key_bytes = lengths.key_bytes;
  value_bytes = lengths.value_bytes;
  expected_bytes = lengths.expected_bytes;
  rest = rest.subspan(sizeof(KvWideHead));
  return lengths.zero == decltype(lengths.zero){};
}

bool has_valid_scope(const KvCommand& command) {
  if (command.expected.size() != sizeof(KvScope)) return command.expected.empty();
  const KvScope scope = scope_of(command);
  const bool scans = command.op == KvOp::kScan;
  return (scope.database < kDatabases || (scope.database == KvScope::kEvery && !scans)) &&
         (scope.type == KvScope::kEvery || (scans && KvType{scope.type} <= kLastType));
}

}  // namespace

CommandStatus decode(Bytes body, KvCommand& command, std::uint32_t value_bytes_max) {
  if (body.size() < sizeof(KvHead)) return CommandStatus::kMalformed;
  const auto& head = *reinterpret_cast<const KvHead*>(body.data());
  const native::OperationInfo& info = native::kOperations[head.op];
  const auto both = [&head](int flags) { return (head.flags & flags) == flags; };
  if (!info.is_known() || (has_use_mark(body) && !read_only(info.op)) ||
      (head.flags & ~(info.flags | kUsesHeadroom)) != 0 || both(kNotExists | kExists) ||
      both(kLater | kSooner)) {
    return CommandStatus::kMalformed;
  }
  command.op = static_cast<KvOp>(head.op);
  command.flags = head.flags & ~kUsesHeadroom;
  command.uses_headroom = (head.flags & kUsesHeadroom) != 0;
  command.events = head.wide & kEventBits;
  command.key = command.value = command.expected = command.items = {};
  command.first = command.last = 0;
  command.item_count = 0;
  Bytes rest = body.subspan(sizeof(KvHead));
  if (has_items(command.op)) return decode_items(rest, head, command, value_bytes_max);

  std::size_t key_bytes = 0;
  std::size_t value_bytes = 0;
  std::size_t expected_bytes = 0;
  if (!read_lengths(head, rest, key_bytes, value_bytes, expected_bytes)) {
    return CommandStatus::kMalformed;
  }
  const std::uint32_t arguments = argument_count(command.op);
  const bool may_expect = info.has(native::kHasExpected) || info.has(native::kHasScope) ||
                          (info.has(native::kStores) && (head.flags & kIfEqual) != 0);
  if (rest.size() != arguments * 8 + key_bytes + value_bytes + expected_bytes ||
      (key_bytes != 0) != has_key(command.op) ||
      (value_bytes != 0 && !info.has(native::kHasValue)) || (expected_bytes != 0 && !may_expect)) {
    return CommandStatus::kMalformed;
  }
  if (arguments >= 1) command.first = read_integer(rest.data());
  if (arguments >= 2) command.last = read_integer(rest.data() + 8);
  rest = rest.subspan(arguments * 8);
  command.key = rest.first(key_bytes);
  command.value = rest.subspan(key_bytes, value_bytes);
  command.expected = rest.subspan(key_bytes + value_bytes);
  if ((info.has(native::kHasScope) && !has_valid_scope(command)) ||
      (info.has(native::kHasOffset) && command.first < 0)) {
    return CommandStatus::kMalformed;
  }
  if (command.op == KvOp::kTime && (command.first < 0 || command.first > kTimeMax)) {
    return CommandStatus::kMalformed;
  }
  if (command.op == KvOp::kSetOffset && (command.first < -kTimeMax || command.first > kTimeMax)) {
    return CommandStatus::kMalformed;
  }
  const Limits limits = limits_of(is_wide(head), value_bytes_max);
  if (key_bytes > limits.key_bytes || value_bytes > limits.value_bytes ||
      expected_bytes > limits.value_bytes) {
    return CommandStatus::kTooLarge;
  }
  return CommandStatus::kOk;
}

std::uint32_t growth_of(const KvCommand& command, Rules rules, std::uint32_t value_bytes_max) {
  const native::OperationInfo& info = native::info_of(command.op);
  const std::uint32_t index = rules.weighs_expiry_index() ? info.index_growth() : 0;
  if (info.growth != nullptr) return index + info.growth(command, value_bytes_max);
  if (!info.has(native::kStores)) return index + info.growth_bytes;
  return index + entry_weight(command.key.size(), command.value.size() + info.growth_bytes);
}

}  // namespace annulus::statemachine::kv
