// For tests: bodies of the B-tree's commands, and what its replies say.
#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "services/btree/btree_codec.h"
#include "services/btree/btree_segment.h"
#include "statemachine/service_harness.h"

namespace annulus::statemachine::btree {

inline Bytes bytes(const std::string& text) { return std::as_bytes(std::span{text}); }
inline std::string text(Bytes b) { return {reinterpret_cast<const char*>(b.data()), b.size()}; }
inline std::string integer(std::int64_t value) {
  return {reinterpret_cast<const char*>(&value), sizeof(value)};
}
inline std::string body_of(const BtreeRequest& request) {
  std::string body(body_bytes(request), '\0');
  encode(request, std::as_writable_bytes(std::span{body}));
  return body;
}
inline std::string insert_body(std::uint64_t key, const std::string& value) {
  return body_of({.op = BtreeOp::kInsert, .key = key, .value = bytes(value)});
}
inline std::string range_body(std::uint64_t key, std::uint64_t last, std::uint32_t limit = 0,
                              std::uint32_t bytes_limit = 0) {
  return body_of({.op = BtreeOp::kRange,
                  .key = key,
                  .last = last,
                  .limit = limit,
                  .bytes_limit = bytes_limit});
}

using Entries = std::vector<std::pair<std::uint64_t, std::string>>;
inline Entries entries_of(const Answer& answer) {
  RangeReply reply(bytes(answer.bytes));
  Entries entries;
  std::uint64_t key = 0;
  Bytes value;
  while (reply.next(key, value)) entries.emplace_back(key, text(value));
  CHECK(entries.size() == reply.count());
  return entries;
}

const Answer kDone{CommandStatus::kOk, ""};
const Answer kAbsent{CommandStatus::kNotFound, ""};
const Answer kNew{CommandStatus::kOk, integer(1)};
const Answer kReplaced{CommandStatus::kOk, integer(0)};

/// Whether every segment of the service passes the check that foreign ones have to.
inline bool all_sound(Service& service) {
  SegmentStore& segments = service.segments();
  for (std::uint32_t i = 0; i < segments.id_end(); ++i) {
    if (!segments.live(SegmentId{i})) continue;
    if (!reinterpret_cast<const BtreeSegment*>(segments.at(SegmentId{i}))->sound()) return false;
  }
  return true;
}

}  // namespace annulus::statemachine::btree
