// `annulus export` reads the replies of a server. Here each line is one value of such a reply.
#include <ranges>
#include <string_view>

#include "dataplane/result.h"
#include "services/redis/snapshots/snapshot_protocol.h"
#include "tools/cli/migrate/snapshot_replies.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  namespace protocol = annulus::statemachine::kv::redis;
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  const auto values = std::views::split(text, '\n') | std::ranges::to<std::vector<std::string>>();
  const auto begun = annulus::tools::parse_begun_snapshot(values);
  CHECK(begun.tokens.size() == values.size() / protocol::kValuesPerSnapshot);
  CHECK(!begun.is_consistent || !begun.tokens.empty());
  const auto chunk = annulus::tools::parse_snapshot_chunk(values);
  if (!chunk) return 0;
  CHECK(1 + chunk->pieces.size() * protocol::kValuesPerPiece == values.size());
  CHECK(chunk->pieces.empty() || chunk->pieces.back().payload == values.back());
  return 0;
}
