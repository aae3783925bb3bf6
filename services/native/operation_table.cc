#include "services/native/operation_table.h"

#include <algorithm>

#include "services/native/families.h"
#include "services/native/kv_decimal.h"

namespace annulus::statemachine::kv::native {
namespace {

std::uint32_t decimal_growth(const KvCommand& command, std::uint32_t /*value_bytes_max*/) {
  return entry_weight(command.key.size(), kDecimalBytesMax);
}

std::uint32_t bit_growth(const KvCommand& command, std::uint32_t value_bytes_max) {
  const std::int64_t end = std::min<std::int64_t>(command.first / 8, value_bytes_max) + 1;
  return entry_weight(command.key.size(), static_cast<std::size_t>(end));
}

std::uint32_t range_growth(const KvCommand& command, std::uint32_t value_bytes_max) {
  const std::uint64_t end = static_cast<std::uint64_t>(command.first) + command.value.size();
  return entry_weight(command.key.size(), std::min<std::uint64_t>(end, value_bytes_max));
}

std::uint32_t copy_growth(const KvCommand& /*command*/, std::uint32_t value_bytes_max) {
  return entry_weight(kKeyBytesMax, value_bytes_max + KvEntry::kExtensionBytes);
}

std::uint32_t items_growth(const KvCommand& command, std::uint32_t /*value_bytes_max*/) {
  std::uint32_t sum = 0;
  Bytes key;
  Bytes value;
  for (ItemReader items(command); items.next(key, value);) {
    sum += entry_weight(key.size(), value.size());
  }
  return sum;
}

/// For an operation to which all parts give the same answer.
void take_first_answer(const Merge& merge) {
  answer(merge.replies, CommandStatus::kOk, merge.parts[0].bytes);
}

constexpr std::uint8_t kPutFlags = kNotExists | kExists | kReturnOld | kIfEqual;
constexpr std::uint16_t kStoresValue = kStores | kHasValue;

// clang-format off
constexpr auto kRows = std::to_array<OperationInfo>({
    {KvOp::kPut, kStoresValue | kAnyType, kPutFlags, put},
    {KvOp::kPutTimed, kStoresValue | kAnyType | kAddsExpiry, kPutFlags | kAbsolute | kKeepExpiry,
     put, KvEntry::kExtensionBytes},
    {KvOp::kRead, 0, 0, read},
    {KvOp::kReadRange, 0, 0, read_range},
    {KvOp::kLength, 0, 0, read_length},
    {KvOp::kRemove, kAnyType, 0, remove},
    {KvOp::kReadAndRemove, 0, 0, remove},
    {KvOp::kCompareAndSet, kStoresValue | kHasExpected, kForever, compare_and_set},
    {KvOp::kIncrement, kStores, kExists, increment, kIntegerBytesMax},
    {KvOp::kAddDecimal, kHasValue, 0, add_decimal, 0, decimal_growth},
    {KvOp::kAppend, kStoresValue, 0, write_range},
    {KvOp::kWriteRange, kHasValue | kHasOffset, 0, write_range, 0, range_growth},
    {KvOp::kWriteBit, kHasOffset, 0, write_bit, 0, bit_growth},
    {KvOp::kReadBit, kHasOffset, 0, read_bit},
    {KvOp::kCountBits, 0, kBits, count_bits},

    {KvOp::kExpire, kAnyType | kAddsExpiry, kNotExists | kExists | kAbsolute | kLater | kSooner,
     expire, kGranuleBytes},
    {KvOp::kReadAndExpire, kAddsExpiry, kAbsolute, read_and_expire, kGranuleBytes},
    {KvOp::kCompareAndRemove, kHasExpected, 0, compare_and_end},
    {KvOp::kCompareAndExpire, kHasExpected | kAddsExpiry, kProlong, compare_and_end, kGranuleBytes},
    {KvOp::kExpiry, kAnyType, 0, read_expiry},
    {KvOp::kTime, kDivides | kNoInverse, kWatch | kNoSweep | kSearch, set_time, 0, nullptr,
     merge_times},
    {KvOp::kSetOffset, kDivides | kNoInverse, kProvisional, set_offset, 0, nullptr,
     take_first_answer},
    {KvOp::kReadClock, kAnyType, 0, read_clock},
    {KvOp::kStatus, kDivides, kRemovalsFlag, report_status, 0, nullptr,
     merge_status},

    {KvOp::kExist, kDivides, 0, exist, 0, nullptr, merge_counts},
    {KvOp::kReadMany, kDivides, 0, read_many, 0, nullptr, merge_reads},
    {KvOp::kPutMany, kDivides, kNotExists, put_many, 0, items_growth, take_first_answer},
    {KvOp::kRemoveMany, kDivides, 0, remove_many, 0, nullptr, merge_counts},
    {KvOp::kMove, 0, kNotExists, move_or_copy, entry_weight(kKeyBytesMax, 0)},
    {KvOp::kCopy, kAddsExpiry, kNotExists, move_or_copy, 0, copy_growth},
    {KvOp::kVersions, 0, 0, read_versions},
    {KvOp::kWatchKeys, kNoInverse, 0, read_versions},
    {KvOp::kUnchanged, 0, kByValue, check_versions, 0, nullptr, take_first_answer},

    {KvOp::kSetEviction, kDivides | kNoInverse, 0, set_eviction, 0, nullptr, take_first_answer},
    {KvOp::kSurvey, kHasOffset, kLeaveRoomForEvents | kHeadOnly | kWithExchange, survey, 0, nullptr,
     take_first_answer},
    {KvOp::kEvict, kHasValue | kHasExpected | kDivides | kNoInverse,
     kBeginExchange | kHasPassedUses, evict, 0, nullptr, take_first_answer},
    {KvOp::kLogChanges, kDivides | kNoInverse | kHasOffset, 0, log_changes, 0, nullptr,
     take_first_answer},
    {KvOp::kReadChanges, kDivides | kHasOffset, 0, read_changes, 0, nullptr, merge_changes},

    {KvOp::kCount, kHasScope | kDivides, 0, count, 0, nullptr, merge_counts},
    {KvOp::kCountExpiring, kDivides, 0, count_expiring, 0, nullptr, merge_counts},
    {KvOp::kClear, kHasScope | kDivides | kNoInverse, 0, clear, 0, nullptr, take_first_answer},
    {KvOp::kScan, kHasScope | kHasValue | kHasOffset, kAround | kStrictPattern, scan, 0, nullptr,
     merge_keys},
});
// clang-format on

constexpr PlainShape plain_shape_of(const OperationInfo& row) {
  constexpr std::uint64_t kShortLength = 0x7fff;
  static_assert(kShortLength <= kNarrowValueBytesMax);
  // The validity or the growth of the others depends on more than the head.
  if (!has_key(row.op) || row.has(kHasOffset) || (row.has(kHasValue) && !row.has(kStores))) {
    return {};
  }
  const std::uint64_t allowed =
      0xff | static_cast<std::uint64_t>(row.flags | kUsesHeadroom) << 8 * offsetof(KvHead, flags) |
      std::uint64_t{0xff} << 8 * offsetof(KvHead, key_bytes) |
      std::uint64_t{kEventBits} << 8 * offsetof(KvHead, wide) |
      (row.has(kHasValue) ? kShortLength << 8 * offsetof(KvHead, value_bytes) : 0) |
      (row.has(kHasExpected) ? kShortLength << 8 * offsetof(KvHead, extra) : 0);
  return {.zero_bits = ~allowed,
          .key_offset = static_cast<std::uint8_t>(sizeof(KvHead) + 8 * argument_count(row.op)),
          .writes = !read_only(row.op),
          .stores = row.has(kStores),
          .growth = static_cast<std::uint8_t>(row.growth_bytes),
          .index_growth = static_cast<std::uint8_t>(row.index_growth())};
}

template <typename Entry, typename Make>
constexpr std::array<Entry, 256> by_first_byte(const Make& make) {
  std::array<Entry, 256> entries{};
  for (const OperationInfo& row : kRows) entries[static_cast<std::uint8_t>(row.op)] = make(row);
  return entries;
}

}  // namespace

constinit const std::array<OperationInfo, 256> kOperations =
    by_first_byte<OperationInfo>([](const OperationInfo& row) { return row; });
constinit const std::array<PlainShape, 256> kPlainShapes =
    by_first_byte<PlainShape>(plain_shape_of);

}  // namespace annulus::statemachine::kv::native
