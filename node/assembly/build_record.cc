#include "node/assembly/build_record.h"

#include <link.h>

#include <cstdio>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <span>
#include <string_view>

#include "dataplane/hash.h"
#include "node/assembly/divergence_advice.h"
#include "node/assembly/node_checkpoint.h"
#include "node/assembly/recorded_settings.h"
#include "node/assembly/version_support.h"
#include "recovery/directory.h"

namespace annulus::tools {
namespace {

/// The content of the file.
struct BuildRecord {
  u64le build;
  u64le from;  // Earlier instances may have been executed by another build.
  consensus::WireVersions newest;
};

std::span<const std::byte> segment_bytes(const dl_phdr_info& object, const ElfW(Phdr) & segment) {
  // NOLINTNEXTLINE(performance-no-int-to-ptr)
  return {reinterpret_cast<const std::byte*>(object.dlpi_addr + segment.p_vaddr), segment.p_filesz};
}

/// Returns the id that the linker has computed, or nothing if the object has none.
std::span<const std::byte> linker_build_id(const dl_phdr_info& object) {
  for (const auto& segment : std::span(object.dlpi_phdr, object.dlpi_phnum)) {
    if (segment.p_type != PT_NOTE) continue;
    const std::size_t mask = segment.p_align == 8 ? 7 : 3;
    for (auto notes = segment_bytes(object, segment); notes.size() >= sizeof(ElfW(Nhdr));) {
      ElfW(Nhdr) note{};
      std::memcpy(&note, notes.data(), sizeof note);
      const std::size_t content = (sizeof note + note.n_namesz + mask) & ~mask;
      const std::size_t end = (content + note.n_descsz + mask) & ~mask;
      if (end > notes.size()) break;
      if (note.n_type == NT_GNU_BUILD_ID && note.n_namesz == sizeof ELF_NOTE_GNU) {
        return notes.subspan(content, note.n_descsz);
      }
      notes = notes.subspan(end);
    }
  }
  return {};
}

std::uint64_t hash_of_object(const dl_phdr_info& object) {
  if (const auto id = linker_build_id(object); !id.empty()) return dataplane::hash_bytes(id);
  std::uint64_t hash = 0;
  for (const auto& segment : std::span(object.dlpi_phdr, object.dlpi_phnum)) {
    if (segment.p_type != PT_LOAD || (segment.p_flags & (PF_R | PF_W)) != PF_R) continue;
    hash = dataplane::hash_bytes(segment_bytes(object, segment), hash);
  }
  return hash;
}

/// A service may lie in a library. Those of the system are left out, because an update of them
/// often takes effect just when a machine has crashed.
std::uint64_t hash_of_program() {
  const auto add = [](dl_phdr_info* object, std::size_t /*bytes*/, void* sum) {
    const std::string_view name = object->dlpi_name;
    const bool is_of_system =
        name.starts_with("/lib") || name.starts_with("/usr/lib") || name.starts_with("linux-");
    if (!is_of_system) *static_cast<std::uint64_t*>(sum) += hash_of_object(*object);
    return 0;
  };
  std::uint64_t sum = 0;
  dl_iterate_phdr(add, &sum);
  return sum;
}

std::string build_record_path(const std::string& directory) {
  return directory + "/" + kBuildRecordName;
}

Status write_build_record(const std::string& directory, const BuildRecord& record) {
  if (Status made = recovery::make_directory(directory); !made) return made;
  const std::string bytes(reinterpret_cast<const char*>(&record), sizeof record);
  if (Status written = write_durably(build_record_path(directory), bytes); !written) return written;
  return recovery::sync_directory(directory);
}

/// A damaged file stands for an unknown build with the same versions.
BuildRecord read_build_record(const std::string& directory, const BuildRecord& own) {
  BuildRecord record{};
  std::ifstream file(build_record_path(directory), std::ios::binary);
  if (file.read(reinterpret_cast<char*>(&record), sizeof record)) return record;
  return {.build = own.build + 1, .newest = own.newest};
}

void report_other_build(const std::string& node, const std::string& directory) {
  std::fprintf(
      stderr,
      "error: %s: executes nothing, because another build of this program has executed "
      "commands of your services that are in no checkpoint, and no other replica gives it "
      "the state. This build might change their results. Start the previous build, and stop "
      "it with SIGTERM once it is ready. If this build executes them in the same way, "
      "confirm that on one replica of the group: delete the file %s and restart it\n",
      node.c_str(), build_record_path(directory).c_str());
}

}  // namespace

std::uint64_t own_build_id() {
  static const std::uint64_t kBuild = hash_of_program();
  return kBuild;
}

recovery::ProgramBuild own_build(const ClusterConfig& cluster) {
  return recovery::ProgramBuild::of(own_build_id(),
                                    version_support(offered_versions(cluster.services)).newest);
}

std::vector<std::uint8_t> own_service_ids(const ClusterConfig& cluster) {
  std::vector<std::uint8_t> ids;
  for (const ServiceConfig& service : cluster.services) {
    if (!is_built_in_service(service.name))
      ids.push_back(service_id(cluster.services, service.name));
  }
  return ids;
}

Status record_own_build(const ClusterConfig& cluster, const NodeConfig& node) {
  const recovery::ProgramBuild own = own_build(cluster);
  return write_build_record(node.directory,
                            {own.id, raw(consensus::kFirstInstance), to_wire(own.newest)});
}

Result<recovery::ReplayGuard::Options> check_build(const ClusterConfig& cluster,
                                                   const NodeConfig& node,
                                                   const std::vector<std::uint8_t>& own_services,
                                                   const consensus::Versions& newest) {
  recovery::ReplayGuard::Options guard{.services = own_services};
  if (own_services.empty() || cluster.durability != Durability::kDisk || node.directory.empty()) {
    return guard;
  }
  const BuildRecord own{own_build_id(), raw(consensus::kFirstInstance), to_wire(newest)};
  std::error_code failure;
  if (std::filesystem::exists(build_record_path(node.directory), failure) || failure) {
    const BuildRecord stored = read_build_record(node.directory, own);
    guard.is_strict = true;
    guard.on_stuck = [name = node.name, directory = node.directory] {
      report_other_build(name, directory);
    };
    if (stored.build == own.build) {
      if (stored.from == own.from) return recovery::ReplayGuard::Options{};
      guard.old_below = consensus::Instance{stored.from.get()};
    }
    // With a new version, the author vouches that the older ones behave as they did.
    std::erase_if(guard.services, [&, before = consensus::from_wire(stored.newest)](auto id) {
      return newest.of_service(id) > before.of_service(id);
    });
  } else if (std::filesystem::exists(checkpoint_path(node), failure)) {
    guard.services.clear();
  }
  if (!guard.is_strict || guard.services.empty()) {
    if (Status written = write_build_record(node.directory, own); !written) return written.error();
    return guard;
  }
  // Until then the previous build can still be started on this directory.
  guard.on_passed = [own, recorded = guard.old_below,
                     directory = node.directory](consensus::Instance old_below) {
    if (old_below == recorded) return;
    const Status written = write_build_record(directory, {own.build, raw(old_below), own.newest});
    if (!written) std::fprintf(stderr, "warning: %s\n", written.error().message.c_str());
  };
  return guard;
}

}  // namespace annulus::tools
