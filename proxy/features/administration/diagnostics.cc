#include "proxy/features/administration/diagnostics.h"

#include <string>

#include "services/redis/version.h"

namespace annulus::proxy {
namespace {

/// As in INFO, a figure that the cluster has not delivered is left out.
void write_memory_stats(const StoreFacts& store, RespWriter& writer) {
  writer.map((store.status ? 2 : 0) + (store.databases ? 1 : 0));
  if (store.status) {
    writer.bulk("total.allocated");
    writer.count(store.status->used_bytes);
    writer.bulk("dataset.bytes");
    writer.count(store.status->total_bytes);
  }
  if (!store.databases) return;
  std::uint64_t keys = 0;
  for (const std::uint64_t count : store.databases->keys) keys += count;
  writer.bulk("keys.count");
  writer.count(keys);
}

}  // namespace

void execute_diagnostic_command(std::string_view name, redis::Arguments arguments,
                                const StoreFacts& store, RespWriter& writer) {
  if (name == "memory|stats") return write_memory_stats(store, writer);
  if (name == "memory|purge") return writer.ok();
  if (name == "memory|malloc-stats") {
    return writer.bulk("Stats not supported for the current allocator");
  }
  if (name == "latency|history") return writer.array(0);
  if (name == "latency|reset") return writer.integer(0);
  if (name == "latency|graph") {
    return writer.error("ERR No samples available for event " + in_quotes(arguments[2]));
  }
  if (name == "lolwut") {
    return writer.verbatim("Redis ver. " + std::string(redis::kRedisVersion.text) + "\n");
  }
  CHECK(name.ends_with("|doctor"));
  writer.verbatim("Run `annulus top` for a diagnosis of the running cluster.\n");
}

}  // namespace annulus::proxy
