// Reads one value in any encoding of Redis up to 8.8, from a file or from a payload of DUMP.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "services/kv/collections/collection_head.h"
#include "services/rdb/format.h"
#include "services/rdb/input.h"
#include "services/rdb/value_sink.h"

namespace annulus::statemachine::kv::redis::rdb {

/// Fails `input` if Annulus has no type for this encoding, or if it is_expiring_hash().
KvType type_of(Encoding encoding, Input& input);

/// Fails `input` if the encoding would have another meaning in Valkey's dialect than in Redis's.
void refuse_newer_valkey_type(Encoding encoding, Input& input);

/// The result is in `input`. A duplicate is found only after the sink has received it, so a caller
/// that must change nothing on failure reads the value twice. A collection may be empty.
///
/// It needs memory for a few strings of kStringBytesMax, 26 bytes for each member or field, and one
/// consumer group.
void read_value(Encoding encoding, Input& input, ValueSink& sink);

/// Reads the id of a module's data type, and returns the type's name.
std::string read_module_type(Input& input);

/// What DUMP returns and RESTORE takes. It refers to the bytes.
class Payload {
 public:
  /// Without `accepts_field_times`, it refuses their encodings as feature level 3 does.
  explicit Payload(std::string_view bytes, bool accepts_field_times = true);

  /// Whether the version and the checksum are right. Reading is safe even if they are not.
  bool has_valid_footer() const;
  Dialect dialect() const;
  /// Fails if read() would mistake a type of Valkey for one of Redis.
  Status check_dialect() const;
  /// Whether it is a hash in an accepted encoding that has room for the expiry times of fields.
  bool has_field_times() const;
  /// Returns nothing if Annulus has no such type.
  std::optional<KvType> type() const;
  /// As read_value(). It may be called several times.
  Status read(ValueSink& sink);
  /// After read() has failed; see Input::is_malformed().
  bool is_malformed() const { return is_malformed_; }

 private:
  std::string_view bytes_;
  std::string_view value_;
  bool accepts_field_times_;
  bool is_malformed_ = false;
};

}  // namespace annulus::statemachine::kv::redis::rdb
