// Fuzz target: any bytes as an RDB file and as a payload of RESTORE, without the need for a right
// checksum. A value that is accepted must still be accepted after it has been written again.
#include <cstddef>
#include <cstdint>
#include <string>

#include "services/rdb/file_reader.h"
#include "services/rdb/value_writer.h"

namespace {

using annulus::Status;
using annulus::statemachine::kv::KvType;
using annulus::statemachine::kv::redis::StreamId;
namespace rdb = annulus::statemachine::kv::redis::rdb;

struct Rewriter final : rdb::ValueSink {
  explicit Rewriter(KvType type) : writer(type) {}

  Status on_element(std::string_view element) override {
    writer.add_element(element);
    return {};
  }
  Status on_field(std::string_view field, std::string_view value, std::int64_t expiry_ms) override {
    writer.add_field(field, value, expiry_ms);
    return {};
  }
  Status on_member(std::string_view member, double score) override {
    writer.add_member(member, score);
    return {};
  }
  Status on_entry(StreamId id, std::span<const std::string_view> fields) override {
    if (writer.bytes() > 1U << 20U) return annulus::Error{"it expands too far"};
    writer.add_entry(id, fields);
    return {};
  }
  Status on_counters(const rdb::Counters& counters) override {
    writer.set_counters(counters);
    return {};
  }
  Status on_group(const rdb::Group& group) override {
    writer.add_group(group);
    return {};
  }

  rdb::ValueWriter writer;
};

/// Returns nothing if the payload is refused.
std::string rewritten(const std::string& bytes) {
  rdb::Payload payload(bytes);
  Rewriter rewriter(payload.type().value_or(KvType::kString));
  return payload.read(rewriter) ? rewriter.writer.finish_payload() : "";
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string bytes(reinterpret_cast<const char*>(data), size);
  rdb::IgnoringSink ignored;
  const std::string again = rewritten(bytes + std::string(rdb::kPayloadFooterBytes, '\0'));
  if (!again.empty()) {
    CHECK(rdb::Payload(again).has_valid_footer() && rdb::Payload(again).read(ignored).ok());
  }
  for (const char* const header : {"REDIS0012", "VALKEY080"}) {
    const std::string file = header + bytes;
    rdb::Input input(file);
    rdb::FileReader reader(input);
    while (reader.next() != nullptr) reader.read(ignored);
    CHECK(!reader.status() || input.remaining() == 0);
  }
  return 0;
}
