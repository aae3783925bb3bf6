#include "services/rdb/value_reader.h"

#include <bit>
#include <cmath>

#include "services/rdb/crc64.h"
#include "services/rdb/duplicate_finder.h"
#include "services/rdb/expiring_hash.h"
#include "services/rdb/packed_reader.h"
#include "services/rdb/stream_reader.h"
#include "services/redis/numbers.h"

namespace annulus::statemachine::kv::redis::rdb {
namespace {

/// Reads a list, a set, a hash or a sorted set.
class CollectionReader {
 public:
  CollectionReader(KvType type, Input& input, ValueSink& sink)
      : type_(type), input_(input), sink_(sink) {}

  void read(Encoding encoding) {
    switch (encoding) {
      case Encoding::kHashZipmap:
        read_packed(Packing::kZipmap);
        break;
      case Encoding::kSetIntset:
        read_packed(Packing::kIntset);
        break;
      case Encoding::kListZiplist:
      case Encoding::kSortedSetZiplist:
      case Encoding::kHashZiplist:
        read_packed(Packing::kZiplist);
        break;
      case Encoding::kHashListpack:
      case Encoding::kSortedSetListpack:
      case Encoding::kSetListpack:
        read_packed(Packing::kListpack);
        break;
      default:
        for (std::uint64_t left = input_.length(); left > 0 && input_.ok(); --left) {
          read_part(encoding);
        }
    }
    if (input_.ok() && names_.has_duplicate()) input_.malformed("a member or field occurs twice");
  }

 private:
  /// Reads one element, or one node of a list.
  [[gnu::flatten]] void read_part(Encoding encoding) {
    constexpr std::uint64_t kPlainNode = 1;
    constexpr std::uint64_t kPackedNode = 2;
    if (encoding == Encoding::kListOfZiplists) return read_packed(Packing::kZiplist);
    if (encoding == Encoding::kListOfListpacks) {
      const std::uint64_t node = input_.length();
      if (node == kPackedNode) return read_packed(Packing::kListpack);
      if (node != kPlainNode) return input_.malformed("a node of a list has an unknown form");
    }
    const std::string_view element = input_.view_string(element_);
    const std::string_view value = encoding == Encoding::kHash ? input_.view_string(value_) : "";
    if (encoding == Encoding::kSortedSet) score_ = std::bit_cast<double>(input_.little_endian(8));
    if (encoding == Encoding::kSortedSetWithTextScores) score_ = read_text_score();
    deliver(element, value);
  }

  [[gnu::noinline]] void read_packed(Packing packing) {
    for (PackedReader packed(input_, packing); packed.next(element_);) {
      if (type_ == KvType::kHash || type_ == KvType::kSortedSet) packed.expect(value_);
      if (type_ == KvType::kSortedSet) score_ = score_in(value_);
      deliver(element_, value_);
    }
  }

  [[gnu::noinline]] double read_text_score() {
    const std::uint8_t size = input_.byte();
    if (size < 253) return score_in(input_.bytes(size));
    return size == 253 ? std::nan("") : size == 254 ? HUGE_VAL : -HUGE_VAL;
  }

  static double score_in(std::string_view text) {
    double score = 0;
    return parse_double(text, score) ? score : std::nan("");
  }

  void deliver(std::string_view element, std::string_view value) {
    if (std::isnan(score_)) input_.malformed("a score is not a number");
    if (!input_.ok()) return;
    if (type_ != KvType::kList) names_.add(element);
    input_.stop_unless(type_ == KvType::kHash ? sink_.on_field(element, value, kPersistentField)
                       : type_ == KvType::kSortedSet ? sink_.on_member(element, score_)
                                                     : sink_.on_element(element));
  }

  KvType type_;
  Input& input_;
  ValueSink& sink_;
  std::string element_;
  std::string value_;
  double score_ = 0;
  DuplicateFinder names_;
};

void refuse_encoding(Encoding encoding, Input& input) {
  if (encoding == Encoding::kModule || encoding == Encoding::kOldModule) {
    input.refuse("it has the type " + read_module_type(input) +
                 " of a module, and Annulus has no modules");
  } else if (encoding >= Encoding::kFirstExpiringHash && encoding <= Encoding::kLastExpiringHash) {
    input.refuse(
        "it is a hash whose fields have had their own expiry times, which Annulus does not have");
  } else if (encoding > Encoding::kStream5 && encoding < Encoding::kFirstUnlikely) {
    input.refuse("it has the type " + std::to_string(static_cast<int>(encoding)) +
                 " of a newer Redis, which Annulus does not have");
  } else {
    input.malformed("the type " + std::to_string(static_cast<int>(encoding)) + " is unknown");
  }
}

}  // namespace

KvType type_of(Encoding encoding, Input& input) {
  switch (encoding) {
    case Encoding::kString:
      return KvType::kString;
    case Encoding::kList:
    case Encoding::kListZiplist:
    case Encoding::kListOfZiplists:
    case Encoding::kListOfListpacks:
      return KvType::kList;
    case Encoding::kSet:
    case Encoding::kSetIntset:
    case Encoding::kSetListpack:
      return KvType::kSet;
    case Encoding::kSortedSetWithTextScores:
    case Encoding::kSortedSet:
    case Encoding::kSortedSetZiplist:
    case Encoding::kSortedSetListpack:
      return KvType::kSortedSet;
    case Encoding::kHash:
    case Encoding::kHashZipmap:
    case Encoding::kHashZiplist:
    case Encoding::kHashListpack:
      return KvType::kHash;
    case Encoding::kStream1:
    case Encoding::kStream2:
    case Encoding::kStream3:
    case Encoding::kStream4:
    case Encoding::kStream5:
      return KvType::kStream;
    default:
      refuse_encoding(encoding, input);
      return KvType::kString;
  }
}

void refuse_newer_valkey_type(Encoding encoding, Input& input) {
  if (encoding <= Encoding::kFirstExpiringHash || encoding >= Encoding::kFirstUnlikely) return;
  input.refuse("it has the type " + std::to_string(static_cast<int>(encoding)) +
               " of a newer Valkey, which Annulus does not have");
}

void read_value(Encoding encoding, Input& input, ValueSink& sink) {
  const KvType type = type_of(encoding, input);
  if (type == KvType::kStream) return read_stream(encoding, input, sink);
  if (type != KvType::kString) return CollectionReader(type, input, sink).read(encoding);
  std::string room;
  const std::string_view value = input.view_string(room, Input::IfTooLong::kSkip);
  if (input.ok()) input.stop_unless(sink.on_element(value));
}

/// The id has nine characters of six bits, and then ten bits of a version.
std::string read_module_type(Input& input) {
  constexpr std::string_view kCharacters =
      "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
  const std::uint64_t id = input.length();
  std::string name;
  for (int shift = 58; shift >= 10; shift -= 6) name += kCharacters[id >> shift & 0x3fU];
  return quoted_name(name);
}

Payload::Payload(std::string_view bytes, bool accepts_field_times)
    : bytes_(bytes),
      value_(bytes.substr(0, bytes.size() - std::min(bytes.size(), kPayloadFooterBytes))),
      accepts_field_times_(accepts_field_times) {}

Dialect Payload::dialect() const {
  Input footer(bytes_.substr(value_.size()));
  return footer.little_endian(2) > kRedisVersionMax ? Dialect::kValkey : Dialect::kRedis;
}

bool Payload::has_valid_footer() const {
  Input footer(bytes_.substr(value_.size()));
  const std::uint64_t version = footer.little_endian(2);
  const std::uint64_t checksum = footer.little_endian(kChecksumBytes);
  return footer.ok() && version <= kValkeyVersionMax &&
         checksum == crc64(bytes_.substr(0, bytes_.size() - kChecksumBytes));
}

bool Payload::has_field_times() const {
  return accepts_field_times_ && !value_.empty() &&
         is_expiring_hash(Encoding{static_cast<std::uint8_t>(value_[0])}, dialect());
}

std::optional<KvType> Payload::type() const {
  if (has_field_times()) return KvType::kHash;
  Input input(value_);
  const KvType type = type_of(Encoding{input.byte()}, input);
  if (!input.ok()) return std::nullopt;
  return type;
}

Status Payload::check_dialect() const {
  Input input(value_);
  if (dialect() == Dialect::kValkey) refuse_newer_valkey_type(Encoding{input.byte()}, input);
  return input.is_refused() ? input.status() : Status();
}

Status Payload::read(ValueSink& sink) {
  Input input(value_);
  input.limit_expansion(kPayloadExpansionBytesMax);
  const Encoding encoding{input.byte()};
  has_field_times() ? read_expiring_hash(encoding, dialect(), input, sink)
                    : read_value(encoding, input, sink);
  if (input.remaining() != 0) input.malformed("more data follows the value");
  is_malformed_ = input.is_malformed();
  return input.status();
}

}  // namespace annulus::statemachine::kv::redis::rdb
