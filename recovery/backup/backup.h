// A backup directory that is open for reading. No new backup can be written into it meanwhile.
// `annulus backup verify` and a restore use it. All calls block.
#pragma once

#include <string>

#include "recovery/backup/backup_file.h"
#include "recovery/backup/group_root.h"

namespace annulus::recovery {

class Backup {
 public:
  /// Reads the manifest only.
  static Result<Backup> open(const std::string& directory);

  const std::string& directory() const { return directory_; }
  const Manifest& manifest() const { return manifest_; }
  /// Checks every byte of every file, and that they hold all that the roots list. `progress` is
  /// told of manifest().bytes().
  Status verify(const BackupProgress& progress) const;
  Result<GroupRoot> root(const BackupGroup& group) const;
  /// Adds to an error about one of its files what that means for the operator.
  Error damaged(const Error& error) const;

 private:
  Backup(std::string directory, dataplane::Descriptor lock, Manifest manifest)
      : directory_(std::move(directory)), lock_(std::move(lock)), manifest_(std::move(manifest)) {}

  std::string directory_;
  dataplane::Descriptor lock_;
  Manifest manifest_;
};

/// Writers lock this descriptor exclusively, and readers together. A file would not do, because
/// copies that are made of hard links would share it. It is invalid after a failure; see errno.
dataplane::Descriptor open_backup_directory(const std::string& directory);

// These take no lock.
Result<Manifest> read_manifest(const std::string& directory);
/// Fails if the root's file is damaged, or if an extent lies outside the files of the manifest.
Result<GroupRoot> read_group_root(const std::string& directory, const Manifest& manifest,
                                  const BackupGroup& group);

}  // namespace annulus::recovery
