#include "services/rdb/expiring_hash.h"

#include <algorithm>

#include "services/rdb/duplicate_finder.h"
#include "services/rdb/packed_reader.h"

namespace annulus::statemachine::kv::redis::rdb {

bool is_expiring_hash(Encoding encoding, Dialect dialect) {
  if (dialect == Dialect::kValkey) return encoding == Encoding::kFirstExpiringHash;
  return encoding >= Encoding::kFirstExpiringHash && encoding <= Encoding::kLastExpiringHash;
}

void read_expiring_hash(Encoding encoding, Dialect dialect, Input& input, ValueSink& sink) {
  std::string field;
  std::string value;
  DuplicateFinder fields;
  const auto deliver = [&](bool expires, std::uint64_t time_ms) {
    if (expires && time_ms > INT64_MAX) input.malformed("the expiry time of a field is negative");
    if (!input.ok()) return;
    fields.add(field);
    const auto expiry_ms = static_cast<std::int64_t>(std::max<std::uint64_t>(time_ms, 1));
    input.stop_unless(sink.on_field(field, value, expires ? expiry_ms : kPersistentField));
  };
  const std::uint64_t earliest = encoding >= Encoding::kExpiringHash ? input.little_endian(8) : 1;
  if (encoding == Encoding::kOldExpiringHashListpack || encoding == Encoding::kLastExpiringHash) {
    for (PackedReader packed(input, Packing::kListpack); packed.next(field);) {
      packed.expect(value);
      const std::uint64_t time_ms = packed.expect_integer();
      deliver(time_ms != 0, time_ms);
    }
  } else {
    // Redis writes a time before its field, with 0 for none and 1 for the earliest. Valkey writes
    // it last, with -1 for none.
    for (std::uint64_t left = input.length(); left > 0 && input.ok(); --left) {
      const std::uint64_t relative = dialect == Dialect::kRedis ? input.length() : 0;
      input.string(field);
      input.string(value);
      if (dialect == Dialect::kRedis) {
        deliver(relative != 0, earliest + relative - 1);
      } else {
        const std::uint64_t time_ms = input.little_endian(8);
        deliver(time_ms != UINT64_MAX, time_ms);
      }
    }
  }
  if (input.ok() && fields.has_duplicate()) input.malformed("a member or field occurs twice");
}

}  // namespace annulus::statemachine::kv::redis::rdb
