// How full a replica's store is, in the words of `cluster status` and `top`.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace annulus::tools {

/// A service's gauges are in the registry under this prefix and the service's name.
constexpr std::string_view kServiceStage = "service.";

/// "kv 12 % full (123 of 1024 MiB)". `limit_bytes` is not 0.
inline std::string store_text(const std::string& service, std::uint64_t used_bytes,
                              std::uint64_t limit_bytes) {
  return service + " " + std::to_string(100 * used_bytes / limit_bytes) + " % full (" +
         std::to_string(used_bytes >> 20) + " of " + std::to_string(limit_bytes >> 20) + " MiB)";
}

}  // namespace annulus::tools
