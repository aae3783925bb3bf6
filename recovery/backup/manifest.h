// The file `manifest` of a backup: lines of text that say what the backup is of, and list its other
// files with their checksums. Its last line is the checksum of all lines before it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "consensus/types.h"
#include "dataplane/result.h"
#include "recovery/backup/program_build.h"

namespace annulus::recovery {

constexpr std::uint32_t kBackupFormat = 1;
constexpr const char* kManifestName = "manifest";
constexpr std::uint32_t kBackupFileNumberMax = 99'999'999;

struct BackupFile {
  std::uint32_t number = 0;
  std::uint64_t bytes = 0;
  std::uint64_t checksum = 0;  // see backup_file.h
  bool operator==(const BackupFile&) const = default;
};

/// "00000007.data"
std::string backup_file_name(std::uint32_t number);
/// Returns nothing for any other name.
std::optional<std::uint32_t> backup_file_number(std::string_view name);

/// The state of one group of replicas.
struct BackupGroup {
  consensus::PartitionMask partitions{};
  std::string source;           // the address of the replica that it was read from
  std::uint32_t root_file = 0;  // holds its GroupRoot
  bool operator==(const BackupGroup&) const = default;
};

struct Manifest {
  std::string release;  // of the program that wrote it
  std::uint64_t cluster = 0;
  /// It is kNoFounding in a backup that was taken below level 7, or extracted.
  consensus::FoundingId founding = consensus::kNoFounding;
  consensus::Instance instance{};
  std::string time;        // at which the instance was ordered, in UTC
  bool had_quorum = true;  // Otherwise acknowledged writes may be missing.
  /// The settings that decide what the stored commands come to, as in a node's file `settings`.
  std::vector<std::string> settings;
  std::vector<BackupGroup> groups;
  std::vector<BackupFile> files;  // by ascending number
  /// Those of the replicas that it was read from. There are none if the program has no services of
  /// its own, or if the replicas or the backup ran a release up to 0.8.
  std::vector<ProgramBuild> builds = {};

  /// Null if it is not listed.
  const BackupFile* file(std::uint32_t number) const;
  std::uint64_t bytes() const;
  /// Differs for any two backups.
  std::uint64_t checksum() const;
  bool operator==(const Manifest&) const = default;
};

std::string to_text(const Manifest& manifest);
/// Accepts only what to_text() writes. The error does not name the file.
Result<Manifest> parse_manifest(std::string_view text);

}  // namespace annulus::recovery
