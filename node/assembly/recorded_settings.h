// The file `settings` in a node's directory. It lists the settings that decide what a replay of the
// log comes to, so that a start with other values is refused instead of changing the data.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/result.h"
#include "node/assembly/node.h"
#include "recovery/disk.h"
#include "statemachine/execution/sequencer/replicated_limits.h"

namespace annulus::tools {

/// This line is absent if the setting is off, because earlier releases refuse unknown lines.
constexpr const char* kHashTagsSetting = "[cluster] hash_tags = true";

class RecordedSettings {
 public:
  /// Reads the node's file, if it has one. Fails if a recorded setting has changed. Additions, such
  /// as one more service or one more skipped command, are accepted.
  static Result<RecordedSettings> check(const NodeSetup& setup);
  /// Fails if the node would refuse its stored data under this configuration, also because that is
  /// of another cluster. It changes nothing, so the node may be running.
  static Status compare(const ClusterConfig& cluster, const NodeConfig& node);
  /// Records the settings of a node whose directory is being made from a backup.
  static Status write_restored(const ClusterConfig& cluster, const NodeConfig& node);
  /// Those of the settings that a replica's stored state depends on in any cluster, a line each.
  static std::vector<std::string> of_state(const ClusterConfig& cluster);

  /// Records the present settings durably. Call it once the node has opened its data, so that
  /// settings under which the data did not open are not recorded.
  Status write() const;

  using OpenDisk = std::function<Result<std::unique_ptr<recovery::Disk>>()>;
  /// Wraps the WatchOptions::open of one file of the directory. Whenever that file has been copied
  /// back, the settings are written again if they are gone, too.
  OpenDisk restore_with(OpenDisk open) const;

  /// How a replica takes part in setting the memory limits, which are not recorded but replicated.
  statemachine::LimitOptions limit_options(const NodeSetup& setup) const;

 private:
  static Result<RecordedSettings> check(const ClusterConfig& cluster, const NodeConfig& node,
                                        bool bootstrap);
  void note_upgrade(std::size_t services_upgraded);
  Status write_file() const;

  std::string directory_;  // empty if the node records nothing
  std::vector<std::string> recorded_;
  std::vector<std::string> lines_;
  std::vector<std::uint64_t> upgrade_bytes_;
};

/// Whether the settings in a node's directory have kHashTagsSetting.
bool has_recorded_hash_tags(const std::string& directory);

/// Changes the cluster id in the directory's settings, if it has any, and keeps the other settings.
Status record_cluster_id(const std::string& directory, std::uint64_t id);

/// Who may read a file. One with users' data is only for its owner.
enum class Readers : std::uint8_t { kAsUmaskAllows, kOwner };

/// Replaces a small file atomically. The caller syncs the directory.
Status write_durably(const std::string& path, const std::string& text,
                     Readers readers = Readers::kAsUmaskAllows);

}  // namespace annulus::tools
