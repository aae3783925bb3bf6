// The table of native operations. Decoding, routing, execution and merging all go by its rows.
#pragma once

#include <array>
#include <cstdint>

#include "services/native/operation.h"

namespace annulus::statemachine::kv::native {

enum Trait : std::uint16_t {
  kHasValue = 1U << 0U,
  kHasExpected = 1U << 1U,
  /// It may have a KvScope in `expected`.
  kHasScope = 1U << 2U,
  /// `first` must not be negative.
  kHasOffset = 1U << 3U,
  /// Its key may be a collection.
  kAnyType = 1U << 4U,
  /// It may write an entry with its key and its value. See OperationInfo::growth_bytes.
  kStores = 1U << 5U,
  /// Each worker can execute it for its own key classes.
  kDivides = 1U << 6U,
  /// The undo log does not cover what it changes, or would have to copy every key.
  kNoInverse = 1U << 7U,
  /// It may add a key to those that have an expiry time.
  kAddsExpiry = 1U << 8U,
};

struct OperationInfo {
  KvOp op{};
  std::uint16_t traits = 0;
  std::uint8_t flags = 0;  // the KvFlags that it accepts, besides kUsesHeadroom
  void (*execute)(const Operation& op) = nullptr;
  /// With kStores, the state grows at most by an entry whose value is so much longer than the
  /// operation's. Otherwise it grows at most by so many bytes.
  std::uint32_t growth_bytes = 0;
  /// If it is set, it gives the growth instead.
  std::uint32_t (*growth)(const KvCommand& command, std::uint32_t value_bytes_max) = nullptr;
  /// Every operation that has kDivides or no keys has this.
  void (*merge)(const Merge& merge) = nullptr;

  constexpr bool is_known() const { return execute != nullptr; }
  constexpr bool has(Trait trait) const { return (traits & trait) != 0; }
  constexpr std::uint32_t index_growth() const { return has(kAddsExpiry) ? kIndexWeight : 0; }
  /// A condition on all keys ties them together.
  bool divides(std::uint8_t its_flags) const {
    if (op == KvOp::kUnchanged) return (its_flags & kByValue) != 0;
    return has(kDivides) && (op != KvOp::kPutMany || (its_flags & kNotExists) == 0);
  }
};

/// It has a row for every first byte of a body.
extern const std::array<OperationInfo, 256> kOperations;
inline const OperationInfo& info_of(KvOp op) { return kOperations[static_cast<std::uint8_t>(op)]; }

/// `probe` locates the key if the command has exactly one.
inline void execute(Context& context, const KvCommand& command, const KvTable::Probe& probe,
                    const CommandHeader* header, Replies& replies) {
  const OperationInfo& info = info_of(command.op);
  const KvEntry* const entry =
      command.key.empty() ? nullptr : context.table.find(probe, command.key);
  if (entry != nullptr && entry->is_collection() && !info.has(kAnyType)) {
    return replies.done(CommandStatus::kWrongType);
  }
  info.execute({context, context.table, context.owner, command, header, replies, probe, entry});
}

/// The part of a row that PlainCommand needs, in few cache lines.
struct alignas(16) PlainShape {
  /// The bits of the KvHead that must be zero. All of them, if the op has no plain commands.
  std::uint64_t zero_bits = ~std::uint64_t{0};
  std::uint8_t key_offset = 0;
  bool writes = false;
  bool stores = false;
  std::uint8_t growth = 0;
  std::uint8_t index_growth = 0;
};
extern const std::array<PlainShape, 256> kPlainShapes;

/// Recognizes the usual command from its first eight bytes: it has one key and a short value.
/// Routing and execution try this first, and call decode() for every other body.
class PlainCommand {
 public:
  explicit PlainCommand(Bytes body) : body_(body) {}

  /// If true, decode() would accept the body, and the other methods may be called.
  bool valid() const {
    if (body_.size() < sizeof(KvHead)) return false;
    const std::uint64_t bits = reinterpret_cast<const u64le*>(body_.data())->get();
    // Each of the two pairs of flags that exclude each other lies in adjacent bits.
    static_assert(kExists == kNotExists << 1 && kSooner == kLater << 1);
    constexpr std::uint64_t kPairs = std::uint64_t{kNotExists | kLater} << 8;
    return (bits & shape().zero_bits) == 0 && (bits & bits >> 1 & kPairs) == 0 &&
           head().key_bytes - 1u < kNarrowKeyBytesMax &&
           body_.size() ==
               std::size_t{shape().key_offset} + head().key_bytes + value_bytes() + head().extra;
  }

  const PlainShape& shape() const { return kPlainShapes[head().op]; }
  Bytes key() const { return {body_.data() + shape().key_offset, head().key_bytes}; }
  std::size_t value_bytes() const { return head().value_bytes; }
  bool has_events() const { return head().wide != 0; }

  /// Gives the same result as decode().
  void decode(KvCommand& command) const {
    const KvHead head = this->head();
    const std::size_t key_offset = shape().key_offset;
    const std::byte* const key = body_.data() + key_offset;
    const auto* const arguments = reinterpret_cast<const u64le*>(body_.data() + sizeof(KvHead));
    command.op = static_cast<KvOp>(head.op);
    command.flags = head.flags & ~kUsesHeadroom;
    command.uses_headroom = (head.flags & kUsesHeadroom) != 0;
    command.events = head.wide;
    command.key = {key, head.key_bytes};
    command.value = {key + head.key_bytes, head.value_bytes.get()};
    command.expected = {key + head.key_bytes + head.value_bytes, head.extra.get()};
    command.items = {};
    command.item_count = 0;
    command.first = command.last = 0;
    if (key_offset == sizeof(KvHead)) return;
    command.first = static_cast<std::int64_t>(arguments[0].get());
    if (key_offset > sizeof(KvHead) + 8)
      command.last = static_cast<std::int64_t>(arguments[1].get());
  }

 private:
  const KvHead& head() const { return *reinterpret_cast<const KvHead*>(body_.data()); }

  Bytes body_;
};

}  // namespace annulus::statemachine::kv::native
