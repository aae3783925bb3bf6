#include "recovery/log/log_ring.h"

namespace annulus::recovery {

Status LogRing::read(std::uint64_t position, std::span<std::byte> into) {
  const std::uint64_t first =
      shape_.in_a_row(position, into.size() / kBlockBytes) * std::uint64_t{kBlockBytes};
  Status read = disk_.read(shape_.offset(position), into.first(first));
  if (!read.ok() || first == into.size()) return read;
  return disk_.read(kLogBlocksAt * kBlockBytes, into.subspan(first));
}

void LogRing::start(Transfer transfer, std::uint64_t position) {
  const std::uint32_t bytes = transfer.bytes;
  const std::uint64_t first =
      shape_.in_a_row(position, bytes / kBlockBytes) * std::uint64_t{kBlockBytes};
  Parts& parts = parts_.at(transfer.token);
  parts = {first == bytes ? 1u : 2u, 0};
  transfer.offset = shape_.offset(position);
  transfer.bytes = static_cast<std::uint32_t>(first);
  disk_.start(transfer);
  if (first == bytes) return;
  CHECK(transfer.parts.empty());
  transfer.offset = kLogBlocksAt * kBlockBytes;
  transfer.data += first;
  transfer.bytes = bytes - static_cast<std::uint32_t>(first);
  disk_.start(transfer);
}

std::optional<TransferDone> LogRing::done(const TransferDone& part) {
  Parts& parts = parts_.at(part.token);
  if (part.result < 0 || parts.result < 0) {
    parts.result = std::min(parts.result, part.result);
  } else {
    parts.result += part.result;
  }
  if (--parts.left != 0) return std::nullopt;
  return TransferDone{part.token, parts.result};
}

}  // namespace annulus::recovery
