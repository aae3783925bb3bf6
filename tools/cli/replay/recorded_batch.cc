#include "tools/cli/replay/recorded_batch.h"

namespace annulus::tools {

void RecordedBatch::assign(const recovery::ArchiveRecord& record) {
  delivery_ = {.instance = record.instance, .value = record.value, .is_replayed = true};
  time_us_ = record.time_us;
  count_ = 0;
  if (record.value.noop()) return;
  const bool is_batch = !record.value.membership();
  const bool is_packed = is_batch && statemachine::BatchUnpacker::packed(record.bytes);
  const dataplane::Slice unpacked = is_packed ? unpacker_.unpack(record.bytes) : dataplane::Slice();
  delivery_.bytes = dataplane::copy_to_heap(unpacked ? unpacked.bytes() : record.bytes);
  if (is_batch) parse_batch(delivery_.bytes.bytes(), commands_, count_);
}

void RecordedBatch::disable_from(std::uint32_t first) {
  CHECK(first <= count_);
  for (const statemachine::Command& command : commands().subspan(first)) {
    auto* const header = const_cast<statemachine::CommandHeader*>(command.header);
    header->service = header->flags = UINT8_MAX;
  }
  count_ = first;
}

}  // namespace annulus::tools
