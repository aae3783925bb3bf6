#include "node/assembly/recorded_settings.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <utility>

#include "node/assembly/log_file.h"
#include "node/assembly/node_checkpoint.h"
#include "node/services.h"
#include "recovery/directory.h"
#include "recovery/file_calls.h"
#include "recovery/private_files.h"

namespace annulus::tools {
namespace {

using SettingLines = std::vector<std::string>;

constexpr const char* kSettingsHeading =
    "# Annulus wrote the data in this directory with these settings.\n";

/// This setting may grow. The log may hold values that a smaller one has no room for.
constexpr std::string_view kValueBytesKey = "[limits] value_bytes = ";

/// The memory_mb of a release that did not record it. The operator writes this, so it may change.
constexpr std::string_view kUpgradeKey = "upgrade_memory_mb = ";

/// The number after `key`, or 0 if the line has another key.
std::uint32_t number_after(std::string_view key, const std::string& line) {
  std::uint32_t number = 0;
  if (line.starts_with(key)) std::from_chars(&line[key.size()], line.data() + line.size(), number);
  return number;
}

std::string settings_path(const std::string& directory) { return directory + "/settings"; }

std::string service_prefix(std::size_t id) { return "[[services]] " + std::to_string(id) + " "; }

/// One "key = value" line for each setting. Memory limits of the built-in services are missing
/// because they are replicated state.
SettingLines execution_settings(const ClusterConfig& cluster, const NodeConfig& node) {
  using std::to_string;
  SettingLines lines{"[cluster] id = " + to_string(cluster.id),
                     "[cluster] partitions = " + to_string(cluster.partitions),
                     "[limits] sessions = " + to_string(cluster.limits.sessions),
                     "[limits] session_memory_mb = " + to_string(cluster.limits.session_memory_mb),
                     std::string(kValueBytesKey) + to_string(cluster.limits.value_bytes)};
  if (cluster.has_tags_without_partitions()) lines.emplace_back(kHashTagsSetting);
  if (node.kind == NodeKind::kReplica && cluster.partitions == 1) {
    lines.push_back("[[replicas]] partitions = mask " + to_string(raw(node.partitions)));
  }
  for (std::size_t i = 0; i < cluster.services.size(); ++i) {
    const ServiceConfig& service = cluster.services[i];
    const std::string prefix = service_prefix(i + 1);
    lines.push_back(prefix + "name = " + service.name);
    if (memory_may_decide_results(service.name)) {
      lines.push_back(prefix + "memory_mb = " + to_string(service.memory_mb));
    }
    std::string begins = prefix + "partitions_begin = [";
    for (const std::uint64_t key : service.partitions_begin) begins += " " + to_string(key);
    if (cluster.partitions > 1) lines.push_back(begins + " ]");
    for (const std::string& command : service.skip) lines.push_back(prefix + "skip = " + command);
  }
  return lines;
}

Result<SettingLines> read_settings(const std::string& path) {
  SettingLines lines;
  std::error_code failure;
  if (!std::filesystem::exists(path, failure)) return lines;
  std::ifstream file(path);
  for (std::string line; std::getline(file, line);) {
    if (!line.empty() && line[0] != '#') lines.push_back(line);
  }
  if (!file.eof()) return Error{path + ": cannot be read; check its owner and its permissions"};
  return lines;
}

/// The first [[services]] table in a file replaces the default list, which surprises an operator
/// who only wants to set a memory limit. Returns "" if `changed` is not the name of a service.
std::string services_advice(const std::string& changed, const SettingLines& recorded) {
  constexpr std::string_view kName = " name = ";
  if (changed.find(kName) == std::string::npos) return "";
  std::string names;
  for (const std::string& line : recorded) {
    const std::size_t at = line.find(kName);
    if (at == std::string::npos) continue;
    names +=
        (names.empty() ? "`name = \"" : ", `name = \"") + line.substr(at + kName.size()) + "\"`";
  }
  return "Give the file a [[services]] table for each service, in this order: " + names + ". ";
}

Error changed_setting(const std::string& path, const std::string& recorded,
                      const SettingLines& present, const std::string& advice) {
  const std::string key = recorded.substr(0, recorded.find(" = ")) + " = ";
  const auto now = std::ranges::find_if(present, [&](auto& line) { return line.starts_with(key); });
  return Error{
      path + ": the data was written with `" + recorded + "`, but the configuration " +
      (now == present.end() ? "lacks that" : "says `" + *now + "`") +
      ". Replaying the log could then give results that differ from those that clients received. " +
      (advice.empty() ? "Restore the setting, or see" : advice + "See") +
      " \"Settings that cannot change\" in the manual"};
}

}  // namespace

Status write_durably(const std::string& path, const std::string& text, Readers readers) {
  const std::string draft = path + ".new";
  constexpr int kFlags = O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC;
  const int file = readers == Readers::kOwner ? recovery::open_private_file(draft, kFlags)
                                              : open(draft.c_str(), kFlags, 0644);
  const bool written = file >= 0 &&
                       recovery::write_fully(file, std::as_bytes(std::span(text)), 0) &&
                       fsync(file) == 0 && std::rename(draft.c_str(), path.c_str()) == 0;
  const int error = errno;
  if (file >= 0) close(file);
  if (written) return {};
  return Error{path + ": cannot be written: " + std::strerror(error) +
               "; the directory needs free space, and this user must be able to write to it"};
}

bool has_recorded_hash_tags(const std::string& directory) {
  const auto lines = read_settings(settings_path(directory));
  return lines && std::ranges::count(*lines, kHashTagsSetting) != 0;
}

Status record_cluster_id(const std::string& directory, std::uint64_t id) {
  const auto lines = read_settings(settings_path(directory));
  if (!lines) return lines.error();
  if (lines->empty()) return {};
  const std::string key = "[cluster] id = ";
  std::string text = kSettingsHeading;
  for (const std::string& line : *lines) {
    text += (line.starts_with(key) ? key + std::to_string(id) : line) + "\n";
  }
  if (Status written = write_durably(settings_path(directory), text); !written) return written;
  return recovery::sync_directory(directory);
}

Result<RecordedSettings> RecordedSettings::check(const NodeSetup& setup) {
  return check(setup.cluster, setup.node, setup.bootstrap);
}

Status RecordedSettings::compare(const ClusterConfig& cluster, const NodeConfig& node) {
  const auto settings = check(cluster, node, /*bootstrap=*/false);
  if (!settings) return settings.error();
  if (settings->directory_.empty() || !settings->recorded_.empty()) return {};
  const std::string path = settings_path(node.directory);
  const auto foreign = read_settings(path);
  if (!foreign || foreign->empty()) return {};
  if (node.kind == NodeKind::kAcceptor ? log_is_unused(node) : checkpoint_is_unused(node)) {
    return {};
  }
  return Error{path + ": the data was written with `" + foreign->front() +
               "`, but the configuration says `" + settings->lines_.front() +
               "`. Use that cluster's configuration, or another directory"};
}

Result<RecordedSettings> RecordedSettings::check(const ClusterConfig& cluster,
                                                 const NodeConfig& node, bool bootstrap) {
  RecordedSettings settings;
  // Within one process every replica has a directory. Acceptors cannot tell whether the data opens.
  const bool records =
      node.kind == NodeKind::kReplica || cluster.transport != TransportKind::kLocal;
  if (cluster.durability != Durability::kDisk || node.directory.empty() || !records)
    return settings;
  const std::string path = settings_path(node.directory);
  auto recorded = read_settings(path);
  if (!recorded) return recorded.error();
  std::error_code failure;
  const bool upgrades = node.kind == NodeKind::kReplica &&
                        !std::filesystem::exists(path, failure) &&
                        std::filesystem::exists(checkpoint_path(node), failure);
  settings.directory_ = node.directory;
  settings.lines_ = execution_settings(cluster, node);
  // The file of another cluster, or of a failed first start, is replaced. If data is still there,
  // the log or the checkpoint refuses to open.
  const bool foreign = std::ranges::any_of(*recorded, [&](const std::string& line) {
    return line.starts_with("[cluster] id = ") && line != settings.lines_.front();
  });
  if (!foreign && !bootstrap) settings.recorded_ = std::move(recorded).value();
  settings.note_upgrade(upgrades ? cluster.services.size() : 0);
  for (const std::string& line : settings.recorded_) {
    if (std::ranges::count(settings.lines_, line) != 0) continue;
    if (line.find(kUpgradeKey) != std::string::npos) continue;
    const std::uint32_t value_bytes = number_after(kValueBytesKey, line);
    if (value_bytes != 0 && value_bytes < cluster.limits.value_bytes) continue;
    return changed_setting(path, line, settings.lines_, services_advice(line, settings.recorded_));
  }
  if (cluster.has_tags_without_partitions() && !settings.recorded_.empty() &&
      std::ranges::count(settings.recorded_, kHashTagsSetting) == 0) {
    return Error{path + ": the data was written without `" + kHashTagsSetting +
                 "`, so keys with a hash tag would not be found. Remove the setting, or convert a "
                 "backup with `backup repartition`; see \"Turning on hash tags\" in the manual"};
  }
  return settings;
}

Status RecordedSettings::write_restored(const ClusterConfig& cluster, const NodeConfig& node) {
  RecordedSettings settings;
  settings.directory_ = node.directory;
  settings.lines_ = execution_settings(cluster, node);
  return settings.write_file();
}

std::vector<std::string> RecordedSettings::of_state(const ClusterConfig& cluster) {
  SettingLines lines = execution_settings(cluster, {});
  std::erase_if(lines, [](const std::string& line) {
    return line.starts_with("[cluster] id = ") || line.starts_with(kValueBytesKey);
  });
  return lines;
}

/// The value is "unknown" until the operator puts in a number, which a replica asks for only if the
/// old log does not fit into its memory_mb.
void RecordedSettings::note_upgrade(std::size_t services_upgraded) {
  for (std::size_t id = 1; id <= UINT8_MAX; ++id) {
    const std::string key = service_prefix(id).append(kUpgradeKey);
    bool upgraded = id <= services_upgraded;
    std::uint32_t memory_mb = 0;
    for (const std::string& line : recorded_) {
      upgraded |= line.starts_with(key);
      if (const std::uint32_t number = number_after(key, line); number != 0) memory_mb = number;
    }
    if (!upgraded) continue;
    upgrade_bytes_.resize(id + 1);
    upgrade_bytes_[id] = memory_mb != 0 ? std::uint64_t{memory_mb} << 20 : UINT64_MAX;
    lines_.push_back(key + (memory_mb != 0 ? std::to_string(memory_mb) : "unknown"));
  }
}

statemachine::LimitOptions RecordedSettings::limit_options(const NodeSetup& setup) const {
  statemachine::LimitOptions options{.reports = setup.cluster.mode == Mode::kSmr,
                                     .upgrade_bytes = upgrade_bytes_};
  // Replicas that join get their ids from the cluster, so a file that lists any does not tell who
  // the members are. The members of a later epoch than the first have come from the cluster.
  const bool any_joins = std::ranges::any_of(setup.cluster.nodes, [](const NodeConfig& node) {
    return node.kind == NodeKind::kReplica && node.joins;
  });
  if (any_joins && setup.ring.epoch <= 1) return options;
  for (const auto& replica : setup.ring.learners) options.replicas.push_back(replica.id);
  return options;
}

Status RecordedSettings::write() const {
  return directory_.empty() || lines_ == recorded_ ? Status() : write_file();
}

RecordedSettings::OpenDisk RecordedSettings::restore_with(OpenDisk open) const {
  if (directory_.empty()) return open;
  return [settings = *this, open = std::move(open), first = true]() mutable {
    auto disk = open();
    std::error_code failure;
    if (std::exchange(first, false) || !disk ||
        std::filesystem::exists(settings_path(settings.directory_), failure)) {
      return disk;
    }
    // The data matters more than its settings, so the node keeps running without them.
    if (const Status written = settings.write_file(); !written) {
      std::fprintf(stderr, "warning: %s\n", written.error().message.c_str());
    }
    return disk;
  };
}

Status RecordedSettings::write_file() const {
  std::string text = kSettingsHeading;
  for (const std::string& line : lines_) text += line + "\n";
  if (Status written = write_durably(settings_path(directory_), text); !written) return written;
  return recovery::sync_directory(directory_);
}

}  // namespace annulus::tools
