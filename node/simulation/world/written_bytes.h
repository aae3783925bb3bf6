// What a write would put on a disk, for the disks that tests keep in memory.
#pragma once

#include <cstdint>
#include <vector>

#include "recovery/disk.h"

namespace annulus::sim {

/// Also checks that the parts are aligned as a direct transfer needs them.
inline std::vector<std::byte> written_bytes(const recovery::Transfer& write) {
  if (write.parts.empty()) return {write.data, write.data + write.bytes};
  std::vector<std::byte> bytes;
  for (const iovec& part : write.parts) {
    CHECK(reinterpret_cast<std::uintptr_t>(part.iov_base) % recovery::kBlockBytes == 0 &&
          part.iov_len % recovery::kBlockBytes == 0);
    const auto* const first = static_cast<const std::byte*>(part.iov_base);
    bytes.insert(bytes.end(), first, first + part.iov_len);
  }
  CHECK(bytes.size() == write.bytes);
  return bytes;
}

}  // namespace annulus::sim
