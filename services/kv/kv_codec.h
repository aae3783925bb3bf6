// Bodies of the key-value service's commands, and of its replies: what clients and the proxy write
// and read. Fill a KvRequest, ask body_bytes(), write with encode(); read replies with decode_*().
#pragma once

#include <array>
#include <cstdint>
#include <cstring>
#include <optional>
#include <span>

#include "dataplane/result.h"
#include "dataplane/wire_int.h"
#include "statemachine/batch.h"

namespace annulus::statemachine::kv {

using Bytes = std::span<const std::byte>;

constexpr std::uint32_t kKeyBytesMax = 1'024;  // at least 1
constexpr std::uint32_t kValueBytesMax = 16u << 20;
constexpr std::uint32_t kValueBytesMaxAtLevel1 = 1u << 20;
constexpr std::uint32_t value_bytes_max_at(Rules rules) {
  return rules.has_large_values() ? kValueBytesMax : kValueBytesMaxAtLevel1;
}
/// Of all times, which are ms since 1970.
constexpr std::int64_t kTimeMax = (std::int64_t{1} << 56) - 1;

/// Each line: the fields of KvRequest used beside `key`; the reply under kOk; other outcomes.
/// Every command may also end kMalformed, kTooLarge (key, value or reply over its limit; nothing is
/// changed) or, where it writes, kNoSpace (nothing is changed).
///
/// An entry may end at some time: once the ordered clock, which kTime sets, has come to it, the key
/// is absent. kPut and kPutMany write entries that do not end; what changes a present value leaves
/// its end as it is. Commands that deal with ends take the sender's own time in `first`, and count
/// from that, or from the ordered clock if it is ahead. In `last` they take when the entry ends: ms
/// from now on; or with kAbsolute a time, 0 for never. What has ended by then is removed.
///
/// The ordered clock never goes back. If it was once set wrongly, kSetOffset records how far it is
/// from calendar time. Absolute times and KvExpiry::at are calendar times; the sender's own time is
/// on the ordered clock, so a sender adds KvStatus::offset to the time of its machine.
enum class KvOp : std::uint8_t {
  kPut = 1,     // value, flags; nothing, or with kReturnOld decode_old(), also under kRefused
                // and kNotFound. kNotExists and present: kRefused. kExists and absent:
                // kNotFound
  kRead = 2,    // the value; kNotFound
  kRemove = 3,  // nothing; kNotFound
  kReadAndRemove = 4,  // the value; kNotFound
  kCompareAndSet = 5,  // expected, value; nothing; kNotFound; differs: kRefused, the present value.
                       // kForever: the entry does not end from then on
  kIncrement = 6,      // first: the summand; decode_integer(); kRefused, decode_refusal(). kExists
                       // and absent: kNotFound
  kAppend = 7,         // value; decode_integer(): the new length. Absent counts as empty
  kReadRange = 8,   // first, last: byte positions, closed, below 0 from the end; the bytes, empty
                    // when absent
  kWriteRange = 9,  // first: offset; value; decode_integer(): the new length. Gaps become zeros;
                    // an empty value changes nothing
  kLength = 10,     // decode_integer(); 0 when absent
  kExist = 11,      // items: keys; decode_integer(): how many exist, repeated keys repeatedly
  kReadMany = 12,   // items: keys; ReadManyReply
  kPutMany = 13,  // items: key, value, key, value …; nothing. kNotExists: kRefused, with nothing
                  // changed, if any key is present
  kRemoveMany = 14,  // items: keys; decode_integer(): how many were present
  kCount = 15,       // no key; decode_integer(): keys in Redis's database 0
  kClear = 16,       // no key; nothing: removes every key of database 0
  kTime = 17,        // no key; first: a time, which the ordered clock shows from now on, unless it
                     // is ahead; decode_integer(): what it shows
  kPutTimed = 18,    // as kPut, and `first`, `last`. kKeepExpiry: in place of these, the end of
                     // what was there
  kExpire = 19,      // first, last; nothing; kNotFound; a condition is not met: kRefused
  kReadAndExpire = 20,  // first, last; the value; kNotFound
  kExpiry = 21,         // first; KvExpiry; kNotFound
  kScan = 22,           // no key; value: a pattern (kv_glob.h), or empty for all; first: 0, then
               // KeysReply::next(), which comes to 0 again; last: about how many keys, kAllKeys
               // for no fewer than all; KeysReply. A key that is there all the time is in one
               // of the replies
  kMove = 23,        // items: two keys; nothing: the second has what the first had, its end
                     // included. kNotFound: the first is absent. kNotExists and the second is
                     // present: kRefused
  kCopy = 24,        // the same, and the first keeps it
  kAddDecimal = 25,  // value: a decimal number; the sum (kv_decimal.h); kRefused, decode_refusal().
                     // Absent counts as 0
  kWriteBit = 26,    // first: which, from the highest of the first byte; last: 0 or 1;
                     // decode_integer(): what it was. Gaps become zeros
  kReadBit = 27,     // first; decode_integer(); 0 behind the end
  kCountBits = 28,   // first, last: as kReadRange, with kBits of bits; decode_integer(): the ones
  kVersions = 29,    // items: keys; the items of a kUnchanged
  kUnchanged = 30,   // items: as kVersions answered, kWide; nothing; kRefused: a key may have
                     // changed since, or ended, or nobody counted changes for a while (kWatch)
  kCompareAndRemove = 31,  // expected; nothing; kNotFound; differs: kRefused
  kCompareAndExpire = 32,  // expected, first, last; nothing; kNotFound; differs: kRefused
  kCountExpiring = 33,     // no key; decode_integer(): how many entries end at some time
  kStatus = 34,            // no key; KvStatus
  kSetOffset = 35,         // no key; first: the ordered clock minus calendar time, from now on;
                           // decode_integer(): the same. Entries keep the time that they have left
  kWatchKeys = 36,  // items: keys; the items of a kUnchanged, which then notices the changes of
                    // exactly these keys. It is a write, but never kNoSpace. A key stays registered
                    // for 30 minutes at least, unless 4,094 others of its key class follow it
  kReadClock = 37,  // KvClockReading. The key just selects the key class that answers, so a loading
                    // replica needs no other class
  // Proxies send these three from feature level 4 on; see eviction/eviction_protocol.h.
  kSetEviction = 52,
  kSurvey = 53,
  kEvict = 54,

  // Proxies send these two for client-side caching; see docs/internals/caching.md.
  kLogChanges = 60,   // no key; first: the sender's time; nothing
  kReadChanges = 61,  // no key; first: an instance; last: key classes; the keys that have changed
                      // since. kNotFound: there is no log. kTooLarge: it has not kept them all
};
constexpr std::int64_t kAllKeys = INT64_MAX;
constexpr std::int64_t kMoreExpired = std::int64_t{1} << 62;

enum KvFlag : std::uint8_t {
  kNotExists = 1,  // kPut, kPutTimed, kPutMany: only if absent. kExpire: only if it does not end
  kExists = 2,     // kPut, kPutTimed, kIncrement: only if present. kExpire: only if it ends
  kReturnOld = 4,  // kPut, kPutTimed: reply with the value before
  kAbsolute = 8,   // `last` is a time
  kKeepExpiry = 16,
  kLater = 32,   // kExpire: only if it ends later by that,
  kSooner = 64,  // or sooner; what does not end does so after everything else

  kAround = 1,   // kScan: if no key is found to the end, goes on at the beginning
  kBits = 1,     // kCountBits
  kProlong = 1,  // kCompareAndExpire: `last` counts from the present end; without one: kRefused
  kForever = 1,  // kCompareAndSet
  kByValue = 1,  // kUnchanged, from feature level 4 on: its items are keys with the strings that
                 // they must have, where absent counts as empty. Each partition checks its own keys
  kWatch = 1,    // kTime: changes are counted for a minute from now on, for kVersions
  kNoSweep = 2,  // kTime, from feature level 3 on and without kWatch: it removes no expired key
  kSearch = 4,  // kTime, from feature level 4 on: it looks for expired keys in the whole store, and
                // adds kMoreExpired to its answer if it may have left some. kNoSweep overrides it

  kProvisional = 1,  // kSetOffset, from feature level 5 on: see consensus::ClockOffset

  kUsesHeadroom = 128,  // any op: it is refused at with_headroom() instead of at the limit
};

/// How far commands with kUsesHeadroom may fill the store. An expiry time makes the smallest entry
/// two fifths larger, so every key of a full store can be given one.
constexpr std::int64_t with_headroom(std::int64_t limit) { return limit + limit / 5 * 2; }

/// The reply of kStatus.
struct KvStatus {
  u64le used_bytes;   // of the fullest partition
  u64le limit_bytes;  // of each replica
  u64le total_bytes;  // of all partitions
  u64le expiring;     // as kCountExpiring, plus the hashes that have expiring fields
  u64le time;         // of the ordered clock
  u64le offset;       // see kSetOffset; signed
  /// The calendar time on the answering replica's machine. It is 0 unless the command was sent by
  /// itself and as kReadOnly, because any other reply becomes replicated state.
  u64le replica_time;
};

/// The reply of kReadClock. It can also be read as a KvStatus, of which it has the last three
/// fields.
struct KvClockReading {
  u64le is_provisional;  // 1 if the last kSetOffset had kProvisional
  std::array<u64le, 3> zero;
  u64le time;
  u64le offset;
  u64le replica_time;
};
static_assert(sizeof(KvClockReading) == sizeof(KvStatus));

/// Why kIncrement or kAddDecimal was refused.
enum class KvRefusal : std::uint8_t {
  kNotInteger = 1,  // the value is not a decimal 64-bit integer
  kOverflow = 2,    // the sum would not be one
  kNotDecimal = 3,  // the value, or what is to be added, is not a number
};

/// The reply of kExpiry.
struct KvExpiry {
  u64le at;    // 0: it does not end
  u64le left;  // ms until then
};

/// What a key's content is told by, in kVersions and kUnchanged.
struct KvVersion {
  u64le since;    // when counting began; 0: nobody counts
  u64le changes;  // twice, and one more if it is present
};

/// Set in KvVersion::since of the versions that kWatchKeys answers.
constexpr std::uint64_t kExactVersion = std::uint64_t{1} << 63;

/// One command. What its op does not use stays empty.
struct KvRequest {
  KvOp op{};
  std::uint8_t flags = 0;
  Bytes key;
  Bytes value;
  Bytes expected;
  std::int64_t first = 0;
  std::int64_t last = 0;
  std::span<const Bytes> items;
};

/// First bytes of every body. Then, as the op asks: `first`, `last` (8 bytes each), key, value,
/// expected; or `count` items. What was a body once is one for ever.
struct KvHead {
  std::uint8_t op;
  std::uint8_t flags;
  std::uint8_t key_bytes;
  std::uint8_t wide;  // 1: some length is too great for these fields: a KvWideHead follows, or all
                      // items have a KvWideItem. Proxies put the wanted keyspace events into the
                      // six highest bits
  u16le value_bytes;
  u16le extra;  // ops that compare: bytes of `expected`; ops with items: their number
};
static_assert(sizeof(KvHead) == 8);

/// Before each key, or key and value, of an op with items.
struct KvItem {
  u16le value_bytes;
  std::uint8_t key_bytes;
  std::uint8_t reserved;
};
static_assert(sizeof(KvItem) == 4);

/// In place of the head's lengths, which are zero then.
struct KvWideHead {
  u32le value_bytes;
  u32le expected_bytes;
  u16le key_bytes;
  std::array<std::uint8_t, 6> zero;
};
static_assert(sizeof(KvWideHead) == 16);
struct KvWideItem {
  u32le value_bytes;
  u16le key_bytes;
  std::array<std::uint8_t, 2> zero;
};
static_assert(sizeof(KvWideItem) == 8);

/// What is longer is sent wide, and refused elsewhere.
constexpr std::uint32_t kNarrowKeyBytesMax = 250;
constexpr std::uint32_t kNarrowValueBytesMax = 48 * 1024;

constexpr bool has_items(KvOp op) {
  return op == KvOp::kExist || op == KvOp::kReadMany || op == KvOp::kPutMany ||
         op == KvOp::kRemoveMany || op == KvOp::kMove || op == KvOp::kCopy ||
         op == KvOp::kVersions || op == KvOp::kUnchanged || op == KvOp::kWatchKeys;
}
/// Its items are keys with values.
constexpr bool has_pairs(KvOp op) { return op == KvOp::kPutMany || op == KvOp::kUnchanged; }

constexpr bool has_key(KvOp op) {
  return !has_items(op) && op != KvOp::kCount && op != KvOp::kClear && op != KvOp::kTime &&
         op != KvOp::kScan && op != KvOp::kCountExpiring && op != KvOp::kStatus &&
         op != KvOp::kSetOffset && op != KvOp::kSetEviction && op != KvOp::kSurvey &&
         op != KvOp::kEvict && op != KvOp::kLogChanges && op != KvOp::kReadChanges;
}

/// Changes nothing: set CommandFlag kReadOnly in the command's header.
constexpr bool read_only(KvOp op) {
  switch (op) {
    case KvOp::kRead:
    case KvOp::kReadRange:
    case KvOp::kLength:
    case KvOp::kExist:
    case KvOp::kReadMany:
    case KvOp::kCount:
    case KvOp::kCountExpiring:
    case KvOp::kSurvey:
    case KvOp::kStatus:
    case KvOp::kReadClock:
    case KvOp::kReadChanges:
    case KvOp::kExpiry:
    case KvOp::kScan:
    case KvOp::kReadBit:
    case KvOp::kCountBits:
    case KvOp::kVersions:
    case KvOp::kUnchanged:
      return true;
    default:
      return false;
  }
}

/// How many 8-byte arguments (`first`, `last`) follow the head.
constexpr std::uint32_t argument_count(KvOp op) {
  switch (op) {
    case KvOp::kReadRange:
    case KvOp::kPutTimed:
    case KvOp::kExpire:
    case KvOp::kReadAndExpire:
    case KvOp::kScan:
    case KvOp::kWriteBit:
    case KvOp::kReadChanges:
    case KvOp::kCountBits:
    case KvOp::kCompareAndExpire:
      return 2;
    case KvOp::kIncrement:
    case KvOp::kWriteRange:
    case KvOp::kLogChanges:
    case KvOp::kTime:
    case KvOp::kSetOffset:
    case KvOp::kSetEviction:
    case KvOp::kSurvey:
    case KvOp::kExpiry:
    case KvOp::kReadBit:
      return 1;
    default:
      return 0;
  }
}

/// Whether every length of the request is within the limits; encode() demands it. The number of
/// items is limited to 65,535, and their sum by what a command may hold.
inline bool encodable(const KvRequest& request) {
  if (has_items(request.op)) {
    const bool pairs = has_pairs(request.op);
    if (request.items.empty() || request.items.size() > (pairs ? 131'070u : 65'535u)) return false;
    if (pairs && request.items.size() % 2 != 0) return false;
    for (std::size_t i = 0; i < request.items.size(); ++i) {
      const std::size_t bytes = request.items[i].size();
      const bool value = pairs && i % 2 == 1;
      if (value ? bytes > kValueBytesMax : bytes == 0 || bytes > kKeyBytesMax) return false;
    }
    return true;
  }
  return request.key.empty() != has_key(request.op) && request.key.size() <= kKeyBytesMax &&
         request.value.size() <= kValueBytesMax && request.expected.size() <= kValueBytesMax;
}

/// Whether some key or value has a length that a KvHead or KvItem cannot tell.
inline bool wide(const KvRequest& request) {
  if (!has_items(request.op)) {
    return request.key.size() > kNarrowKeyBytesMax || request.value.size() > kNarrowValueBytesMax ||
           request.expected.size() > kNarrowValueBytesMax;
  }
  const bool pairs = has_pairs(request.op);
  for (std::size_t i = 0; i < request.items.size(); ++i) {
    const bool value = pairs && i % 2 == 1;
    if (request.items[i].size() > (value ? kNarrowValueBytesMax : kNarrowKeyBytesMax)) return true;
  }
  return false;
}

/// Bytes of the body that encode() writes.
inline std::uint32_t body_bytes(const KvRequest& request) {
  std::size_t bytes = sizeof(KvHead);
  if (!has_items(request.op)) {
    bytes += argument_count(request.op) * 8 + request.key.size() + request.value.size() +
             request.expected.size() + (wide(request) ? sizeof(KvWideHead) : 0);
    return static_cast<std::uint32_t>(bytes);
  }
  for (const Bytes item : request.items) bytes += item.size();
  const std::size_t count = request.items.size() / (has_pairs(request.op) ? 2 : 1);
  bytes += count * (wide(request) ? sizeof(KvWideItem) : sizeof(KvItem));
  return static_cast<std::uint32_t>(bytes);
}

namespace detail {
inline std::byte* write(std::byte* to, Bytes from) {
  if (!from.empty()) std::memcpy(to, from.data(), from.size());
  return to + from.size();
}
template <typename Wire>
std::byte* write(std::byte* to, const Wire& from) {
  return write(to, std::as_bytes(std::span{&from, 1}));
}
inline std::byte* write_integer(std::byte* to, std::int64_t value) {
  return write(to, u64le{static_cast<std::uint64_t>(value)});
}

inline void write_items(const KvRequest& request, bool wide, std::byte* to) {
  const bool pairs = has_pairs(request.op);
  for (std::size_t i = 0; i < request.items.size(); i += pairs ? 2 : 1) {
    const Bytes key = request.items[i];
    const Bytes value = pairs ? request.items[i + 1] : Bytes{};
    if (wide) {
      KvWideItem item{};
      item.value_bytes = static_cast<std::uint32_t>(value.size());
      item.key_bytes = static_cast<std::uint16_t>(key.size());
      to = write(to, item);
    } else {
      KvItem item{};
      item.value_bytes = static_cast<std::uint16_t>(value.size());
      item.key_bytes = static_cast<std::uint8_t>(key.size());
      to = write(to, item);
    }
    to = write(write(to, key), value);
  }
}
}  // namespace detail

/// Writes the body. `body` holds body_bytes(request); the request is encodable().
inline void encode(const KvRequest& request, std::span<std::byte> body) {
  DCHECK(encodable(request) && body.size() == body_bytes(request));
  // The head is written in place, because a copy would have to wait for its narrow stores.
  KvHead& head = *reinterpret_cast<KvHead*>(body.data()) = {};
  std::byte* to = body.data() + sizeof head;
  const bool is_wide = wide(request);
  head.op = static_cast<std::uint8_t>(request.op);
  head.flags = request.flags;
  head.wide = is_wide ? 1 : 0;
  if (has_items(request.op)) {
    const std::size_t count = request.items.size() / (has_pairs(request.op) ? 2 : 1);
    head.extra = static_cast<std::uint16_t>(count);
    return detail::write_items(request, is_wide, to);
  }
  if (!is_wide) {
    head.key_bytes = static_cast<std::uint8_t>(request.key.size());
    head.value_bytes = static_cast<std::uint16_t>(request.value.size());
    head.extra = static_cast<std::uint16_t>(request.expected.size());
  } else {
    KvWideHead lengths{};
    lengths.value_bytes = static_cast<std::uint32_t>(request.value.size());
    lengths.expected_bytes = static_cast<std::uint32_t>(request.expected.size());
    lengths.key_bytes = static_cast<std::uint16_t>(request.key.size());
    to = detail::write(to, lengths);
  }
  const std::uint32_t arguments = argument_count(request.op);
  if (arguments >= 1) to = detail::write_integer(to, request.first);
  if (arguments >= 2) to = detail::write_integer(to, request.last);
  to = detail::write(to, request.key);
  to = detail::write(to, request.value);
  detail::write(to, request.expected);
}

/// The reply of the ops that answer with a number; 0 if the reply is not one.
inline std::int64_t decode_integer(Bytes reply) {
  u64le value = 0;
  if (reply.size() == sizeof(value)) std::memcpy(&value, reply.data(), sizeof(value));
  return static_cast<std::int64_t>(value.get());
}

/// A reply that is a struct of this file; zeros if it is not one.
template <typename Reply>
Reply decode_as(Bytes reply) {
  Reply result{};
  if (reply.size() == sizeof(result)) std::memcpy(&result, reply.data(), sizeof(result));
  return result;
}

/// The reply of kPut with kReturnOld: the value before, or nothing if the key was absent.
inline std::optional<Bytes> decode_old(Bytes reply) {
  if (reply.empty() || reply[0] == std::byte{0}) return std::nullopt;
  return reply.subspan(1);
}

/// The reply of a refused kIncrement.
inline KvRefusal decode_refusal(Bytes reply) {
  return reply.empty() ? KvRefusal::kNotInteger : static_cast<KvRefusal>(reply[0]);
}

/// Walks the reply of kScan.
class KeysReply {
 public:
  explicit KeysReply(Bytes reply) : rest_(reply) {
    u64le next = 0;
    if (rest_.size() < sizeof(next)) return;
    std::memcpy(&next, rest_.data(), sizeof(next));
    rest_ = rest_.subspan(sizeof(next));
    next_ = next;
  }
  std::uint64_t next() const { return next_; }
  /// False at the end (or where the bytes stop making sense).
  bool next(Bytes& key) {
    u16le bytes = 0;
    if (rest_.size() < sizeof(bytes)) return false;
    std::memcpy(&bytes, rest_.data(), sizeof(bytes));
    if (rest_.size() - sizeof(bytes) < bytes) return false;
    key = rest_.subspan(sizeof(bytes), bytes);
    rest_ = rest_.subspan(sizeof(bytes) + bytes);
    return true;
  }

 private:
  Bytes rest_;
  std::uint64_t next_ = 0;
};

/// Walks the reply of kReadMany: one value, or nothing, for each key asked for, in order.
class ReadManyReply {
 public:
  static constexpr std::uint32_t kAbsent = 0xffffffff;

  explicit ReadManyReply(Bytes reply) : rest_(reply) {}
  /// False at the end (or where the bytes stop making sense).
  bool next(std::optional<Bytes>& value) {
    u32le bytes = 0;
    if (rest_.size() < sizeof(bytes)) return false;
    std::memcpy(&bytes, rest_.data(), sizeof(bytes));
    rest_ = rest_.subspan(sizeof(bytes));
    if (bytes == kAbsent) {
      value.reset();
      return true;
    }
    if (rest_.size() < bytes) return false;
    value = rest_.first(bytes);
    rest_ = rest_.subspan(bytes);
    return true;
  }

 private:
  Bytes rest_;
};

}  // namespace annulus::statemachine::kv
