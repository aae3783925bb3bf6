#include "services/rdb/extensions.h"

#include "services/rdb/duplicate_finder.h"
#include "services/rdb/packed_reader.h"

namespace annulus::statemachine::kv::redis::rdb {
namespace {

enum class ModuleTag : std::uint8_t { kEnd, kSigned, kUnsigned, kFloat, kDouble, kString };
enum class ArrayTag : std::uint8_t { kString, kInteger, kDouble, kShortString };

}  // namespace

void skip_module_data(Input& input) {
  std::string ignored;
  while (input.ok()) {
    switch (ModuleTag{input.byte()}) {
      case ModuleTag::kEnd:
        return;
      case ModuleTag::kSigned:
      case ModuleTag::kUnsigned:
        input.length();
        break;
      case ModuleTag::kFloat:
        input.bytes(4);
        break;
      case ModuleTag::kDouble:
        input.bytes(8);
        break;
      case ModuleTag::kString:
        input.string(ignored, Input::IfTooLong::kSkip);
        break;
      default:
        input.malformed("the data of a module has an unknown form");
    }
  }
}

void skip_array(Input& input) {
  std::string ignored;
  std::uint64_t left = input.length();
  if (input.length() != 0) input.length();  // the position of the next ARINSERT
  for (; left > 0 && input.ok(); --left) {
    input.length();  // the element's index
    const ArrayTag tag{input.byte()};
    if (tag == ArrayTag::kString || tag == ArrayTag::kShortString) {
      input.string(ignored, Input::IfTooLong::kSkip);
    } else if (tag == ArrayTag::kInteger || tag == ArrayTag::kDouble) {
      input.bytes(8);
    } else {
      input.malformed("an element of an array has an unknown form");
    }
  }
}

bool is_expiring_hash(Encoding encoding, Dialect dialect) {
  if (dialect == Dialect::kValkey) return encoding == Encoding::kFirstExpiringHash;
  return encoding >= Encoding::kFirstExpiringHash && encoding <= Encoding::kLastExpiringHash;
}

void read_expiring_hash(Encoding encoding, Dialect dialect, Input& input, ValueSink& sink) {
  std::string field;
  std::string value;
  DuplicateFinder fields;
  const auto deliver = [&](bool expires) {
    if (expires) {
      input.unsupported("it is a hash whose field " + quoted_name(field) +
                        " has its own expiry time, which Annulus does not have");
    }
    fields.add(field);
    if (input.ok()) input.stop_unless(sink.on_field(field, value));
  };
  if (encoding >= Encoding::kExpiringHash) input.bytes(8);  // the earliest expiry time
  if (encoding == Encoding::kOldExpiringHashListpack || encoding == Encoding::kLastExpiringHash) {
    for (PackedReader packed(input, Packing::kListpack); packed.next(field);) {
      packed.expect(value);
      deliver(packed.expect_integer() != 0);
    }
  } else {
    // Redis writes the time before a field, with 0 for none. Valkey writes it last, with -1.
    for (std::uint64_t left = input.length(); left > 0 && input.ok(); --left) {
      const bool expires = dialect == Dialect::kRedis && input.length() != 0;
      input.string(field);
      input.string(value);
      deliver(dialect == Dialect::kRedis ? expires : input.signed_little_endian(8) != -1);
    }
  }
  if (input.ok() && fields.has_duplicate()) input.malformed("a member or field occurs twice");
}

}  // namespace annulus::statemachine::kv::redis::rdb
