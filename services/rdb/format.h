// The numbers in Redis's serialization, which RDB files and the payloads of DUMP share.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

namespace annulus::statemachine::kv::redis::rdb {

/// Redis and Valkey share the encodings up to kStream3, and number their later ones independently.
enum class Dialect : std::uint8_t { kRedis, kValkey };

/// A file begins with one of these, and decimal digits of its version fill up its header.
constexpr std::string_view kMagic = "REDIS";
constexpr std::string_view kValkeyMagic = "VALKEY";
constexpr std::size_t kHeaderBytes = 9;
/// The version of Redis 7.0.
constexpr std::uint16_t kWrittenVersion = 10;
/// Expiring fields need the version of Redis 7.4, or of Valkey 9.
constexpr std::uint16_t field_expiry_version(Dialect dialect) {
  return dialect == Dialect::kRedis ? 12 : 80;
}
/// Redis refuses a field that expires later than this, which is in the year 10889.
constexpr std::int64_t kRedisFieldExpiryMax = (std::int64_t{1} << 48U) - 1;
/// Neither server changes what a type byte means, so a newer version is read as long as it has only
/// known ones. Valkey 9 has the version 80, and earlier releases write Redis's format.
constexpr std::uint16_t kRedisVersionMax = 79;
constexpr std::uint16_t kValkeyVersionMax = 99;

/// The most memory for one string after decompression, which may be a packed sequence of elements.
constexpr std::size_t kStringBytesMax = std::size_t{128} << 20U;
/// What the compressed strings of one payload may stand for. This bounds the work of reading it,
/// also for parts that no sink receives, such as the deleted entries of a stream.
constexpr std::uint64_t kPayloadExpansionBytesMax = 256U << 20U;

/// The byte before a key in a file, and the first byte of a payload.
enum class Encoding : std::uint8_t {
  kString = 0,
  kList = 1,
  kSet = 2,
  kSortedSetWithTextScores = 3,
  kHash = 4,
  kSortedSet = 5,
  kOldModule = 6,
  kModule = 7,
  kHashZipmap = 9,
  kListZiplist = 10,
  kSetIntset = 11,
  kSortedSetZiplist = 12,
  kHashZiplist = 13,
  kListOfZiplists = 14,
  kStream1 = 15,
  kHashListpack = 16,
  kSortedSetListpack = 17,
  kListOfListpacks = 18,
  kStream2 = 19,  // adds the counters of the stream and of its groups
  kSetListpack = 20,
  kStream3 = 21,            // adds the time at which a consumer was last active
  kFirstExpiringHash = 22,  // the only one that Valkey has, with another layout
  kOldExpiringHashListpack = 23,
  kExpiringHash = 24,
  kLastExpiringHash = 25,
  kStream4 = 26,  // adds the records of idempotent producers
  kStream5 = 27,  // adds pending entries without a consumer
  kArray = 28,
  kFirstUnlikely = 64,  // From here on, damage is a better explanation than a newer Redis.
};

/// In a file, these stand where an Encoding could.
enum class Opcode : std::uint8_t {
  kFlashAccessTime = 107,  // of Redis Enterprise
  kKeyMetadata = 243,      // In Valkey's dialect, it stands for a slot that is being imported.
  kSlotSizes = 244,
  kFunction = 245,
  kOldFunction = 246,
  kModuleData = 247,
  kIdleTime = 248,
  kFrequency = 249,
  kProperty = 250,
  kDatabaseSizes = 251,
  kExpiryMs = 252,
  kExpirySeconds = 253,
  kDatabase = 254,
  kEnd = 255,
};

/// A length has 6 or 14 bits, or follows one of these bytes with its high byte first.
constexpr std::uint8_t kLength32 = 0x80;
constexpr std::uint8_t kLength64 = 0x81;

/// The last byte of a listpack, a ziplist or a zipmap.
constexpr std::uint8_t kPackedEnd = 0xff;
/// The header of a listpack or a ziplist has this in place of a count that does not fit.
constexpr std::uint64_t kUnknownPackedCount = 0xffff;

/// Each element of a listpack is followed by its size, in this many bytes.
constexpr std::size_t listpack_trailer_bytes(std::uint64_t size) {
  return size <= 127 ? 1 : size < 16'383 ? 2 : size < 2'097'151 ? 3 : size < 268'435'455 ? 4 : 5;
}

/// The flags of an entry in a node of a stream.
constexpr std::uint64_t kEntryIsDeleted = 1;
constexpr std::uint64_t kEntryHasNodeFields = 2;

/// A payload ends with two bytes of its version and eight of its checksum.
constexpr std::size_t kChecksumBytes = 8;
constexpr std::size_t kPayloadFooterBytes = 2 + kChecksumBytes;

}  // namespace annulus::statemachine::kv::redis::rdb
