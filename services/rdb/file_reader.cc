#include "services/rdb/file_reader.h"

#include <charconv>

#include "services/rdb/expiring_hash.h"
#include "services/rdb/extensions.h"

namespace annulus::statemachine::kv::redis::rdb {
namespace {

/// A server ends a snapshot that it streams with this many random hexadecimal digits. redis-cli
/// cuts them off a file, but cannot do so when it writes to a pipe.
constexpr std::size_t kTransferMarkBytes = 40;

bool is_transfer_mark(std::string_view bytes) {
  return bytes.find_first_not_of("0123456789abcdef") == std::string_view::npos;
}

}  // namespace

std::string FileKey::description() const {
  return "key " + quoted_name(name) + " in database " + std::to_string(database);
}

FileReader::FileReader(Input& input, OnProperty on_property)
    : input_(input), on_property_(std::move(on_property)) {
  input_.continue_after_unsupported(&unsupported_);
  read_header();
}

void FileReader::read_header() {
  std::string_view digits = input_.remaining() < kHeaderBytes ? "" : input_.bytes(kHeaderBytes);
  dialect_ = digits.starts_with(kValkeyMagic) ? Dialect::kValkey : Dialect::kRedis;
  const bool is_valkey = dialect_ == Dialect::kValkey;
  if (!is_valkey && !digits.starts_with(kMagic)) {
    return input_.refuse(
        "this is not an RDB file of Redis or Valkey; SAVE or 'redis-cli --rdb FILE' writes one");
  }
  digits.remove_prefix(is_valkey ? kValkeyMagic.size() : kMagic.size());
  const char* const end = digits.data() + digits.size();
  if (std::from_chars(digits.data(), end, version_).ptr != end ||
      version_ <= (is_valkey ? kRedisVersionMax : 0) ||
      version_ > (is_valkey ? kValkeyVersionMax : kRedisVersionMax)) {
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
  unsupported_.clear();
  if (dialect_ == Dialect::kValkey) refuse_newer_valkey_type(encoding_, input_);
  if (is_expiring_hash(encoding_, dialect_)) {
    key_.type = KvType::kHash;
  } else if (encoding_ == Encoding::kModule || encoding_ == Encoding::kArray) {
    key_.type = KvType::kString;  // The sink receives nothing.
  } else {
    key_.type = type_of(encoding_, input_);
  }
  return input_.ok() ? &key_ : nullptr;
}

void FileReader::read(ValueSink& sink) {
  if (is_expiring_hash(encoding_, dialect_)) {
    read_expiring_hash(encoding_, dialect_, input_, sink);
  } else if (encoding_ == Encoding::kModule) {
    input_.unsupported("it has the type " + read_module_type(input_) +
                       " of a module, and Annulus has no modules");
    skip_module_data(input_);
  } else if (encoding_ == Encoding::kArray) {
    input_.unsupported("it is an array, which Annulus does not have");
    skip_array(input_);
  } else {
    read_value(encoding_, input_, sink);
  }
}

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
    case Opcode::kFlashAccessTime:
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
      read_module_data();
      return true;
    case Opcode::kKeyMetadata:
      read_key_metadata();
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
  if (input_.ok() && on_property_) input_.stop_unless(on_property_(name, value));
}

/// A module that is loaded may save settings or index definitions, even if no key has its types.
void FileReader::read_module_data() {
  skipped_module_data_.insert(read_module_type(input_));
  skip_module_data(input_);
}

/// From Redis 8.6 on, modules can attach data to a key of any type.
void FileReader::read_key_metadata() {
  if (dialect_ == Dialect::kValkey) {
    return input_.refuse(
        "it was saved while slots were being migrated to its server, so it has only some of their "
        "keys; save again when the migration has ended");
  }
  for (std::uint64_t left = input_.length(); left > 0 && input_.ok(); --left) {
    skipped_module_data_.insert("'key metadata'");
    input_.bytes(4);  // the name and the version of its class
    skip_module_data(input_);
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
  if (input_.remaining() != 0 && (input_.remaining() != kTransferMarkBytes ||
                                  !is_transfer_mark(input_.bytes(kTransferMarkBytes)))) {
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
  if (is_in_key_ && input_.is_refused()) {
    return Error{
        problem +
        "; the file cannot be read past this key, so delete it on the server and save again"};
  }
  if (!input_.is_malformed()) return Error{problem};
  return Error{"the file is damaged before byte " + std::to_string(input_.offset()) + ": " +
               problem};
}

}  // namespace annulus::statemachine::kv::redis::rdb
