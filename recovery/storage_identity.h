// Names the storage on which a file lies. A restored snapshot keeps the inodes and the times of its
// files, so only this tells an acceptor's log in it from the original. The call blocks.
#pragma once

#include <cstdint>
#include <string>

namespace annulus::recovery {

/// Each part is a hash that survives a reboot, or 0 if the system does not tell it.
struct StorageIdentity {
  std::uint64_t volume = 0;  // of the btrfs subvolume or the ZFS dataset
  std::uint64_t device = 0;  // of the disks' serial numbers, the logical volume or the image file

  /// A part that either side lacks is no difference.
  bool differs_from(const StorageIdentity& other) const {
    const auto differ = [](std::uint64_t a, std::uint64_t b) { return a != 0 && b != 0 && a != b; };
    return differ(volume, other.volume) || differ(device, other.device);
  }
  /// Takes the parts that it lacks from `earlier`.
  StorageIdentity completed_by(const StorageIdentity& earlier) const {
    return {volume != 0 ? volume : earlier.volume, device != 0 ? device : earlier.device};
  }
  bool operator==(const StorageIdentity&) const = default;
};

StorageIdentity storage_identity(const std::string& path);

/// Returns StorageIdentity::device for the block device that has this directory in sysfs.
std::uint64_t block_device_identity(const std::string& directory);

}  // namespace annulus::recovery
