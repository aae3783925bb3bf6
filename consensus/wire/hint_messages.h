// Hints tell a client that something which it waits for may have changed. A topic is a number whose
// meaning only a service and its clients know. A client says in a Listen which topics it wants, and
// repeats that. The replica that answers a batch sends the topics that the batch has raised, ahead
// of its replies. Hints may be lost or spurious, so a client also looks for itself now and then.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/wire/messages.h"

namespace annulus::consensus {

constexpr Nanos kListenInterval = 500 * kMillisecond;
/// A replica forgets a listener that has been silent for this long.
constexpr Nanos kListenLease = 6 * kListenInterval;

/// A set of topics that may contain too many: it has one bit for all topics of a bucket.
struct TopicFilter {
  static constexpr std::uint32_t kBucketBits = 13;
  static constexpr std::uint32_t kBuckets = 1U << kBucketBits;
  static constexpr std::uint32_t kWords = kBuckets / 64;

  static std::uint32_t bucket_of(std::uint64_t topic) {
    return static_cast<std::uint32_t>(topic * 0x9e3779b97f4a7c15 >> (64 - kBucketBits));
  }
  static std::uint64_t bit_of(std::uint32_t bucket) { return std::uint64_t{1} << (bucket % 64); }

  bool has(std::uint32_t bucket) const { return (words[bucket / 64] & bit_of(bucket)) != 0; }
  void set(std::uint32_t bucket) { words[bucket / 64] = words[bucket / 64] | bit_of(bucket); }
  void reset(std::uint32_t bucket) { words[bucket / 64] = words[bucket / 64] & ~bit_of(bucket); }

  std::array<u64le, kWords> words{};
};

/// It replaces all that the client has asked for before.
struct Listen {
  static constexpr std::uint32_t kAddedMax = 8;

  u64le epoch;  // of the client
  TopicFilter filter;
  /// The topics that are new in `filter`, and then zeros. They may have been raised while this was
  /// on its way, so the replica hints them. If the filter has other news, it hints kEveryTopic.
  std::array<u64le, kAddedMax> added;
};
static_assert(sizeof(Listen) + dataplane::kEnvelopeBytes <= dataplane::kMessageBytesMax);

struct Hints {
  static constexpr std::uint32_t kTopicsMax = 128;

  u64le epoch;     // of the client
  u32le sequence;  // from 0, since the replica has known the listener
  u16le count;
  // u64le[count]: topics
};
static_assert(sizeof(Hints) + Hints::kTopicsMax * sizeof(u64le) + dataplane::kEnvelopeBytes <=
              dataplane::kMessageBytesMax);

}  // namespace annulus::consensus
