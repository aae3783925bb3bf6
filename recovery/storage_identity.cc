#include "recovery/storage_identity.h"

#include <fcntl.h>
#include <linux/btrfs.h>
#include <linux/magic.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>

#include <array>
#include <filesystem>
#include <format>
#include <fstream>
#include <set>
#include <span>

#include "dataplane/hash.h"
#include "dataplane/udp/udp_socket.h"

namespace annulus::recovery {
namespace {

constexpr std::int64_t kZfsMagic = 0x2fc12fc1;
/// Devices are followed through so many layers. The name of an image file may lead in a circle,
/// since it can belong to another mount namespace.
constexpr int kDeviceLayersMax = 8;

template <typename T>
std::uint64_t nonzero_hash(const T& values) {
  return dataplane::hash_bytes(std::as_bytes(std::span(values))) | 1U;
}

std::string first_line_of(const std::string& path) {
  std::string line;
  std::ifstream file(path);
  std::getline(file, line);
  return line;
}

StorageIdentity identity_of_storage(const std::string& path, int layers);
std::uint64_t identity_of_device(const std::string& directory, int layers);

/// The names of the devices may change at a reboot, so their order must not count. Several paths to
/// one disk count once, because they come and go.
std::uint64_t identity_of_devices_in(const std::string& folder, int layers) {
  std::set<std::uint64_t> devices;
  std::error_code failure;
  for (std::filesystem::directory_iterator each(folder, failure), end; !failure && each != end;
       each.increment(failure)) {
    devices.insert(identity_of_device(each->path(), layers));
  }
  std::uint64_t sum = 0;
  for (const std::uint64_t device : devices) sum += device;
  return sum;
}

/// It needs no permission to read the image, which often belongs to root.
std::uint64_t identity_of_image(const std::string& path, int layers) {
  struct statx about {};
  if (statx(AT_FDCWD, path.c_str(), 0, STATX_INO | STATX_BTIME, &about) != 0) return 0;
  if ((about.stx_mask & STATX_BTIME) == 0) about.stx_btime = {};
  const StorageIdentity storage =
      identity_of_storage(std::filesystem::path(path).parent_path(), layers);
  return nonzero_hash(std::array<std::uint64_t, 5>{
      about.stx_ino, static_cast<std::uint64_t>(about.stx_btime.tv_sec), about.stx_btime.tv_nsec,
      storage.volume, storage.device});
}

/// A device's number never counts, because it may change at a reboot.
std::uint64_t identity_of_device(const std::string& directory, int layers) {
  if (layers == 0) return 0;
  if (!first_line_of(directory + "/partition").empty()) {
    return identity_of_device(directory + "/..", layers - 1);
  }
  if (const std::string image = first_line_of(directory + "/loop/backing_file"); !image.empty()) {
    return identity_of_image(image, layers - 1);
  }
  // A snapshot of a logical volume has its own UUID. That of a whole disk keeps it, and differs
  // only in the devices below.
  const std::uint64_t below = identity_of_devices_in(directory + "/slaves", layers - 1);
  for (const char* const name :
       {"/dm/uuid", "/wwid", "/device/wwid", "/serial", "/device/serial"}) {
    const std::string text = first_line_of(directory + name);
    if (!text.empty()) return nonzero_hash(text) + below;
  }
  return below;
}

/// The device number of a file on btrfs names no block device.
StorageIdentity identity_on_btrfs(int file, int layers) {
  StorageIdentity identity;
  if (btrfs_ioctl_get_subvol_info_args subvolume{};
      ioctl(file, BTRFS_IOC_GET_SUBVOL_INFO, &subvolume) == 0) {
    identity.volume = nonzero_hash(subvolume.uuid);
  }
  btrfs_ioctl_fs_info_args system{};
  if (ioctl(file, BTRFS_IOC_FS_INFO, &system) != 0) return identity;
  std::string uuid;
  for (const std::uint8_t byte : system.fsid) uuid += std::format("{:02x}", byte);
  for (const std::size_t dash : {8, 13, 18, 23}) uuid.insert(dash, 1, '-');
  identity.device = identity_of_devices_in("/sys/fs/btrfs/" + uuid + "/devices", layers);
  return identity;
}

StorageIdentity identity_of_storage(const std::string& path, int layers) {
  const dataplane::Descriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
  struct statfs system {};
  struct stat about {};
  if (file.get() < 0 || fstatfs(file.get(), &system) != 0 || fstat(file.get(), &about) != 0) {
    return {};
  }
  if (system.f_type == BTRFS_SUPER_MAGIC) return identity_on_btrfs(file.get(), layers);
  // Other file systems may derive this id from the device's number.
  if (system.f_type == kZfsMagic) return {.volume = nonzero_hash(std::array{system.f_fsid})};
  const std::string device =
      std::format("/sys/dev/block/{}:{}", major(about.st_dev), minor(about.st_dev));
  return {.device = identity_of_device(device, layers)};
}

}  // namespace

StorageIdentity storage_identity(const std::string& path) {
  return identity_of_storage(path, kDeviceLayersMax);
}

std::uint64_t block_device_identity(const std::string& directory) {
  return identity_of_device(directory, kDeviceLayersMax);
}

}  // namespace annulus::recovery
