#include "statemachine/services/kv/redis/rdb/file_reader.h"

#include <charconv>

namespace annulus::statemachine::kv::redis::rdb {

std::string FileKey::description() const {
  return "key " + quoted_name(name) + " in database " + std::to_string(database);
}

FileReader::FileReader(Input& input) : input_(input) {
  constexpr std::size_t kVersionDigits = 4;
  if (input_.remaining() < kMagic.size() || input_.bytes(kMagic.size()) != kMagic) {
    input_.refuse("this is not an RDB file of Redis; SAVE or 'redis-cli --rdb FILE' writes one");
  }
  const std::string_view digits = input_.bytes(kVersionDigits);
  const char* const end = digits.data() + digits.size();
  if (std::from_chars(digits.data(), end, version_).ptr != end || version_ < 1 ||
      version_ > kReadVersionMax) {
    input_.refuse("Annulus does not know the RDB version " + quoted_name(digits));
  }
}

const FileKey* FileReader::next() {
  if (!input_.ok()) return nullptr;
  is_in_key_ = false;
  key_.expiry_ms.reset();
  std::uint8_t first = input_.byte();
  while (input_.ok() && read_record(first)) first = input_.byte();
  if (Opcode{first} == Opcode::kEnd) {
    read_end();
    return nullptr;
  }
  input_.string(key_.name);
  if (!input_.ok()) return nullptr;
  is_in_key_ = true;
  keys_.add(key_.name, key_.database);
  encoding_ = Encoding{first};
  key_.type = type_of(encoding_, input_);
  return input_.ok() ? &key_ : nullptr;
}

void FileReader::read(ValueSink& sink) { read_value(encoding_, input_, sink); }

/// Returns false if a key or the end begins with this byte.
bool FileReader::read_record(std::uint8_t first) {
  switch (Opcode{first}) {
    case Opcode::kDatabase:
      key_.database = input_.length();
      return true;
    case Opcode::kExpiryMs:
      key_.expiry_ms = input_.signed_little_endian(8);
      return true;
    case Opcode::kExpirySeconds:
      key_.expiry_ms = input_.signed_little_endian(4) * 1'000;
      return true;
    case Opcode::kSlotSizes:
      input_.length();
      [[fallthrough]];
    case Opcode::kDatabaseSizes:
      input_.length();
      [[fallthrough]];
    case Opcode::kIdleTime:
      input_.length();
      return true;
    case Opcode::kFrequency:
      input_.byte();
      return true;
    case Opcode::kProperty:
      read_property();
      return true;
    case Opcode::kFunction:
      read_library();
      return true;
    case Opcode::kOldFunction:
      input_.refuse(
          "it has a function in the format of a release candidate of Redis 7.0; save it again "
          "after FUNCTION FLUSH");
      return true;
    case Opcode::kModuleData:
      input_.refuse("it has data of the type " + read_module_type(input_) +
                    " of a module, and Annulus has no modules; use MIGRATE for the other keys");
      return true;
    default:
      return false;
  }
}

void FileReader::read_property() {
  std::string name;
  std::string value;
  input_.string(name);
  input_.string(value);
  if (name == "aof-base" && value == "1") {
    input_.refuse(
        "this is only the base of an append-only file, and lacks the writes that came later; let "
        "Redis load the whole directory and SAVE");
  }
}

void FileReader::read_library() {
  input_.string(libraries_.emplace_back());
  library_bytes_ += sizeof(std::string) + libraries_.back().size();
  if (library_bytes_ > kStringBytesMax) {
    input_.refuse("its function libraries have more than " + std::to_string(kStringBytesMax) +
                  " bytes; remove some with FUNCTION DELETE, and save again");
  }
}

void FileReader::read_end() {
  constexpr std::int64_t kFirstVersionWithChecksum = 5;
  computed_checksum_ = input_.checksum();
  const std::uint64_t stored =
      version_ >= kFirstVersionWithChecksum ? input_.little_endian(kChecksumBytes) : 0;
  has_checksum_ = stored != 0;
  if (has_checksum_ && stored != computed_checksum_) input_.malformed("the checksum is wrong");
  if (input_.remaining() != 0) {
    input_.refuse(
        "more data follows the end of the snapshot; if this is an append-only file, let Redis "
        "load it and SAVE");
  }
  if (input_.ok() && keys_.has_duplicate()) input_.malformed("a key occurs twice");
}

Status FileReader::status() const {
  if (input_.ok()) return {};
  const std::string problem =
      (is_in_key_ ? key_.description() + ": " : "") + input_.status().error().message;
  if (!input_.is_malformed()) return Error{problem};
  return Error{"the file is damaged before byte " + std::to_string(input_.offset()) + ": " +
               problem};
}

}  // namespace annulus::statemachine::kv::redis::rdb
