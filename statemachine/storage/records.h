// Images and tails are streams of these records. They are stored and sent as they lie in memory.
#pragma once

#include <cstddef>
#include <cstdint>
#include <cstring>
#include <span>
#include <vector>

#include "dataplane/wire_int.h"
#include "statemachine/batch/batch_index.h"

namespace annulus::statemachine {

enum class RecordKind : std::uint8_t {
  kSegment = 1,      // the used bytes of a segment
  kExtra = 2,        // what a class holds outside its segments
  kAnswer = 3,       // a CachedAnswer and its reply
  kCommand = 4,      // a CommandHeader and a body; replaying it also gives the answer to cache
  kWrite = 5,        // a WriteHead and a body, whose answer is recorded elsewhere
  kEffect = 6,       // for ClassStorage::apply_effect()
  kAnswerBytes = 7,  // a u64le: the memory that an image's answers take, if that is much
};

/// The payload follows, padded with zeros to a multiple of 8.
struct RecordHead {
  u32le bytes;      // of the payload
  u32le instance;   // in a tail: counted from the cut before its piece
  u32le key_class;  // a ClassId
  RecordKind kind;
  std::uint8_t partitions;  // for the answer of a kCommand
  u16le zero;

  std::size_t size() const { return sizeof(RecordHead) + (std::size_t{bytes.get()} + 7) / 8 * 8; }
  std::span<const std::byte> payload() const {
    return {reinterpret_cast<const std::byte*>(this + 1), bytes.get()};
  }
};
static_assert(sizeof(RecordHead) == 16);

/// How a write was given to its service.
struct WriteHead {
  CommandHeader header;
  u32le first_class;  // with `is_part`
  u32le last_class;
  u32le has_header;
  u32le is_part;
};
static_assert(sizeof(WriteHead) == 40);

/// Writes the head and the padding at `place`, and returns where the payload goes.
inline std::byte* begin_record(std::byte* place, const RecordHead& head) {
  std::memset(place + head.size() - 8, 0, 8);
  std::memcpy(place, &head, sizeof head);
  return place + sizeof head;
}

inline RecordHead image_record(RecordKind kind, ClassId id, std::size_t bytes) {
  return {static_cast<std::uint32_t>(bytes), 0, raw(id), kind, 0, 0};
}

inline void append_record(std::vector<std::byte>& stream, RecordKind kind, ClassId id,
                          std::span<const std::byte> payload) {
  const RecordHead head = image_record(kind, id, payload.size());
  const std::size_t at = stream.size();
  stream.resize(at + head.size());
  std::byte* const place = begin_record(&stream[at], head);
  if (!payload.empty()) std::memcpy(place, payload.data(), payload.size());
}

}  // namespace annulus::statemachine
