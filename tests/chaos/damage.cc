#include "tests/chaos/damage.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <map>
#include <vector>

#include "dataplane/udp/udp_socket.h"
#include "recovery/log/log_format.h"
#include "recovery/store/store_format.h"
#include "tests/chaos/history.h"

namespace annulus::chaos {
namespace {

using recovery::Extent;
using recovery::kBlockBytes;

class StoredFile {
 public:
  explicit StoredFile(const std::string& path) : file_(open(path.c_str(), O_RDWR | O_CLOEXEC)) {}

  template <typename T>
  bool read(std::uint64_t offset, T& value) const {
    return pread(file_.get(), &value, sizeof value, offset) == sizeof value;
  }

  template <typename T>
  std::vector<T> items(const Extent& extent) const {
    std::vector<T> all(extent.bytes / sizeof(T));
    const auto bytes = static_cast<ssize_t>(all.size() * sizeof(T));
    if (pread(file_.get(), all.data(), bytes, extent.offset + sizeof extent.hash) != bytes)
      return {};
    return all;
  }

  bool flip(std::uint64_t offset) const {
    std::uint8_t byte = 0;
    if (!read(offset, byte)) return false;
    byte ^= 1;
    return pwrite(file_.get(), &byte, 1, offset) == 1 && fdatasync(file_.get()) == 0;
  }

 private:
  dataplane::Descriptor file_;
};

/// Its revision is 0 if no head is valid.
recovery::RootHead newest_head(const StoredFile& file) {
  recovery::RootHead newest{};
  for (const std::uint64_t at : recovery::kHeadAt) {
    std::byte block[kBlockBytes];
    recovery::RootHead head;
    if (file.read(at * kBlockBytes, block) && file.read(at * kBlockBytes, head) &&
        head.prefix.checksum == recovery::checksum_of(block) &&
        head.prefix.revision > newest.prefix.revision) {
      newest = head;
    }
  }
  return newest;
}

}  // namespace

bool damage_log(const std::string& path, bench::Random& random) {
  constexpr std::size_t kNewestBlocks = 32;
  const StoredFile file(path);
  std::map<std::uint64_t, std::uint64_t> offsets;  // by position in the log
  recovery::BlockHeader header;
  for (std::uint64_t at = recovery::kLogBlocksAt * kBlockBytes; file.read(at, header);
       at += kBlockBytes) {
    if (header.magic == recovery::kLogMagic) offsets[header.position] = at;
  }
  if (offsets.empty()) return false;
  const auto block =
      std::next(offsets.rbegin(), random.below(std::min(kNewestBlocks, offsets.size())));
  return file.flip(block->second + random.below(2 * sizeof header));
}

bool damage_checkpoint_head(const std::string& path) {
  const StoredFile file(path);
  const recovery::HeadPrefix head = newest_head(file).prefix;
  return head.revision != 0 && file.flip(recovery::kHeadAt[head.copy] * kBlockBytes + sizeof head);
}

bool damage_key_class(const std::string& path, std::uint32_t server, bench::Random& random) {
  const StoredFile file(path);
  std::map<std::uint32_t, recovery::UnitRecord> units;
  std::vector<Extent> extents;
  for (const Extent& part : file.items<Extent>(newest_head(file).index)) {
    if (part.kind == recovery::ExtentKind::kUnits) {
      for (const auto& unit : file.items<recovery::UnitRecord>(part)) units[unit.unit] = unit;
    } else if (part.kind == recovery::ExtentKind::kManifest) {
      for (const Extent& extent : file.items<Extent>(part)) extents.push_back(extent);
    }
  }
  std::erase_if(extents, [&](const Extent& extent) {
    return extent.unit % kServers != server || extent.bytes == 0 ||
           !units[extent.unit].needs(extent);
  });
  if (extents.empty()) return false;
  const Extent& extent = extents[random.below(extents.size())];
  return file.flip(extent.end() - 1 - random.below(extent.bytes));
}

}  // namespace annulus::chaos
