#include "node/config/restored_config.h"

#include <toml++/toml.h>

#include <algorithm>
#include <bit>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "node/assembly/restore.h"
#include "node/assembly/restored_groups.h"
#include "node/config/partitions.h"
#include "node/config/short_servers.h"
#include "node/config/standbys.h"

namespace annulus::tools {
namespace {

constexpr std::string_view kRestoredPrefix = "restored-";
/// A table with any other key has a setting that a new server would silently lack.
constexpr std::string_view kReplaceableKeys[] = {
    "name",          "host",     "client_host", "device", "port",          "redis_port",
    "sentinel_port", "acceptor", "partitions",  "joins",  "founding_group"};

struct RestoreChanges {
  std::uint64_t id = 0;
  /// If there are any, they replace the servers of the file. If all are its standbys, those become
  /// ordinary servers.
  std::vector<NewServer> servers{};
  /// Whether the replicas lose their key 'partitions'.
  bool regroups = false;
  /// The new values of that key, for all replicas or for none.
  std::vector<consensus::PartitionMask> partitions{};
};

/// The lines of a valid file. Changes to them do not affect root().
class EditedFile {
 public:
  explicit EditedFile(const std::string& text) : root_(toml::parse(text)) {
    std::istringstream stream(text);
    for (std::string line; std::getline(stream, line);) lines_.push_back(line + "\n");
  }

  const toml::table& root() const { return root_; }
  /// Returns the tables with these names, whether each names one table or an array.
  std::vector<const toml::table*> tables(std::initializer_list<const char*> names) const {
    std::vector<const toml::table*> found;
    for (const char* name : names) {
      if (root_[name].is_table()) found.push_back(root_[name].as_table());
      for (std::size_t i = 0; root_[name][i].is_table(); ++i)
        found.push_back(root_[name][i].as_table());
    }
    return found;
  }
  bool has_header(const toml::table& table) const {
    const std::string& line = lines_.at(table.source().begin.line - 1);
    return !table.is_inline() && line.find('[') < line.find('=');
  }
  void erase(const toml::node& first, const toml::node& last) {
    for (auto line = first.source().begin.line; line <= last.source().end.line; ++line) {
      lines_.at(line - 1).clear();
    }
  }
  void erase_first_line(const toml::table& table) {
    lines_.at(table.source().begin.line - 1).clear();
  }
  void erase_key(const toml::table& table, const char* key) {
    if (const toml::node* const value = table.get(key)) erase(*value, *value);
  }
  void set(const toml::table& table, const char* key, const std::string& value) {
    erase_key(table, key);
    const toml::node* const place = table.contains(key) ? table.get(key) : &table;
    lines_.at(place->source().begin.line - 1) += std::string(key) + " = " + value + "\n";
  }
  std::string text() const {
    std::string joined;
    for (const std::string& line : lines_) joined += line;
    return joined;
  }

 private:
  toml::table root_;
  std::vector<std::string> lines_;
};

std::string hex_digits(std::uint64_t number) {
  std::ostringstream text;
  text << std::hex << number;
  return text.str();
}

std::string restored_directory(std::filesystem::path old, std::uint64_t id) {
  if (old.filename().string().starts_with(kRestoredPrefix)) old.remove_filename();
  return toml_string(old / (std::string(kRestoredPrefix) + hex_digits(id & UINT32_MAX)));
}

bool is_standby_table(const toml::table& table) { return table["standby"].value_or(false); }

/// The standbys keep their tables with all their settings, and every other table goes.
std::string with_promoted_standbys(const std::string& text, const std::vector<NewServer>& servers) {
  EditedFile file(text);
  for (const toml::table* table : file.tables({"servers", "acceptors", "replicas", "proxies"})) {
    const std::string name = (*table)["name"].value_or(std::string());
    const auto server = std::ranges::find(servers, name, &NewServer::name);
    if (server == servers.end()) {
      for (const auto& entry : *table) file.erase(*table, entry.second);
      continue;
    }
    for (const char* key : {"standby", "standby_partition", "acceptor"})
      file.erase_key(*table, key);
    if (!server->has_acceptor) file.set(*table, "acceptor", "false");
  }
  file.erase_key(*file.tables({"cluster"}).at(0), "preferred_coordinator");
  return file.text();
}

Result<std::string> with_other_servers(const std::string& text,
                                       const std::vector<NewServer>& servers) {
  EditedFile file(text);
  for (const toml::table* table : file.tables({"servers", "acceptors", "replicas", "proxies"})) {
    if (is_standby_table(*table)) continue;
    for (const auto& [key, value] : *table) {
      if (std::ranges::count(kReplaceableKeys, key.str()) == 0) {
        return Error{"other hosts would lack the '" + std::string(key.str()) + "' of line " +
                     std::to_string(value.source().begin.line) +
                     "; write the new hosts into a copy of the file, and give that to --config"};
      }
      file.erase(*table, value);
    }
  }
  Result<std::string> changed = file.text();
  for (const NewServer& server : servers) {
    if (changed) changed = with_server_table(*changed, server);
  }
  return changed;
}

void assign_partitions(EditedFile& file, std::span<const consensus::PartitionMask> partitions) {
  for (const toml::table* table : file.tables({"replicas", "servers", "server_defaults"})) {
    file.erase_key(*table, "partitions");
    if (partitions.empty() || table->contains("nodes") || is_standby_table(*table)) continue;
    std::string list;
    for (std::uint64_t left = raw(partitions.front()); left != 0; left &= left - 1) {
      list.append(list.empty() ? "[" : ", ").append(std::to_string(std::countr_zero(left)));
    }
    file.set(*table, "partitions", list + "]");
    partitions = partitions.subspan(1);
  }
}

std::string with_changes(const std::string& text, const RestoreChanges& changes, bool on_disk) {
  EditedFile file(text);
  file.set(*file.tables({"cluster"}).at(0), "id", "0x" + hex_digits(changes.id));
  if (changes.regroups) assign_partitions(file, changes.partitions);
  bool has_short_servers = false;
  for (const toml::table* table :
       file.tables({"acceptors", "replicas", "servers", "server_defaults"})) {
    has_short_servers |= table->contains("host");
    file.erase_key(*table, "joins");
    file.erase_key(*table, "founding_group");  // The groups are those of the backup.
    for (const char* key : {"directory", "state_directory"}) {
      const std::string directory = (*table)[key].value_or(std::string());
      if (!directory.empty()) file.set(*table, key, restored_directory(directory, changes.id));
    }
  }
  const auto defaults = file.root()["server_defaults"];
  if (!on_disk || !has_short_servers || defaults["directory"]) return file.text();
  const std::string directory = restored_directory(kDefaultDataDirectory, changes.id);
  if (!defaults) return file.text() + "[server_defaults]\ndirectory = " + directory + "\n";
  file.set(*defaults.as_table(), "directory", directory);
  return file.text();
}

Status expect_headers(const EditedFile& file) {
  for (const toml::table* table :
       file.tables({"cluster", "acceptors", "replicas", "servers", "server_defaults"})) {
    if (file.has_header(*table)) continue;
    return Error{"the table in line " + std::to_string(table->source().begin.line) +
                 " has no header in brackets; give --config a file that `config show` has printed"};
  }
  return {};
}

/// Returns the name that a key of [cores] has in `cluster`, or "" if its node is gone.
std::string carried_core_key(const std::string& key, const ClusterConfig& cluster) {
  const std::size_t dot = key.rfind('.');
  if (dot == std::string::npos) return key;
  const std::string node = key.substr(0, dot);
  if (cluster.find(node) == nullptr && !is_standby(cluster, node)) return "";
  // The stages of a port belong to the server's first node, which a promotion puts in front.
  const ServerConfig* const server = cluster.server_of(node);
  const bool is_of_port = key.ends_with(".receiver") || key.ends_with(".sender");
  if (!is_of_port || server == nullptr || server->host.empty()) return key;
  return server->nodes.front() + key.substr(dot);
}

/// Rewrites [cores] if it names nodes that have changed. Other mistakes are left to the caller.
std::string with_carried_cores(const std::string& text, const Config& old) {
  EditedFile file(text);
  for (const toml::table* table : file.tables({"cores"})) {
    file.erase_first_line(*table);
    for (const auto& entry : *table) file.erase(entry.second, entry.second);
  }
  const Result<Config> config = parse_config(file.text(), old.path, ServiceNames::kAny);
  if (!config) return file.text();
  std::string cores = "[cores]\n";
  bool has_changed = false;
  for (const auto& [key, cpus] : old.process.cores) {
    const std::string carried = carried_core_key(key, config->cluster);
    has_changed |= carried != key;
    if (!carried.empty()) cores += toml_string(carried) + " = " + toml_string(cpus) + "\n";
  }
  return has_changed ? file.text() + cores : text;
}

Result<std::string> restored_config_text(const Config& old, const RestoreChanges& changes) {
  std::stringstream contents;
  contents << std::ifstream(old.path).rdbuf();
  Result<std::string> text = contents.str();
  if (!parse_config(*text, old.path, ServiceNames::kAny))
    return Error{"the file cannot be read again"};
  if (Status editable = expect_headers(EditedFile(*text)); !editable) return editable.error();
  if (!changes.servers.empty()) {
    const bool promotes = std::ranges::all_of(
        changes.servers, [&](const NewServer& each) { return is_standby(old.cluster, each.name); });
    text = promotes ? with_promoted_standbys(*text, changes.servers)
                    : with_other_servers(*text, changes.servers);
  }
  if (!text) return text;
  try {
    const bool on_disk = old.cluster.durability == Durability::kDisk;
    return with_carried_cores(with_changes(*text, changes, on_disk), old);
  } catch (const toml::parse_error& error) {
    return Error{"the new servers are not valid TOML: " + std::string(error.description())};
  }
}

/// The first group's servers get the acceptors, or the first three servers if it is smaller.
void complete_servers(std::vector<NewServer>& servers, std::size_t groups) {
  const std::size_t wanted =
      std::clamp<std::size_t>(servers.size() / groups, 3, consensus::kAcceptorsMax);
  const std::size_t most = std::min(wanted, servers.size());
  for (std::size_t i = 0; i < servers.size(); ++i) {
    if (servers[i].name.empty()) servers[i].name = "server" + std::to_string(i + 1);
    servers[i].has_acceptor = i < (most % 2 == 1 ? most : most - 1);
  }
}

Result<RestoredFile> changed_file(const Config& old, const RestoreChanges& changes,
                                  const std::filesystem::path& folder, ServiceNames names) {
  const auto text = restored_config_text(old, changes);
  if (!text) return text.error();
  const auto config = parse_config(*text, folder / "cluster.toml", names);
  if (!config) return config.error();
  const auto has_sentinel = [](const NodeConfig& node) { return node.sentinel.listen.port != 0; };
  if (old.cluster.transport == TransportKind::kDpdk &&
      std::ranges::any_of(old.cluster.nodes, has_sentinel) &&
      std::ranges::none_of(config->cluster.nodes, has_sentinel)) {
    return Error{
        "the new servers would have no Sentinel ports, because clients cannot connect to a DPDK "
        "port; say where they reach the servers, with --client-hosts of `restore`, or with a "
        "standby's 'client_host'"};
  }
  return RestoredFile{*text, *config};
}

}  // namespace

/// The 'partitions' in a file are out of date after a split, and are then assigned anew.
Result<RestoredFile> plan_restored_file(const Config& old, const recovery::Manifest& manifest,
                                        std::vector<NewServer> servers, const std::string& folder,
                                        ServiceNames names) {
  const std::size_t replicas =
      servers.empty() ? old.cluster.count(NodeKind::kReplica) : servers.size();
  complete_servers(servers, manifest.groups.size());
  RestoreChanges changes{.id = old.cluster.id, .servers = std::move(servers)};
  while (changes.id == old.cluster.id) changes.id = new_restored_id(manifest);
  if (!has_slices(old.cluster)) {
    Result<RestoredFile> kept = changed_file(old, changes, folder, names);
    const auto fits = [&](const NodeConfig& node) {
      return node.kind != NodeKind::kReplica ||
             groups_for(kept->config.cluster, node, manifest).size() == 1;
    };
    if (old.cluster.partitions == 1) return kept;
    if (kept && std::ranges::all_of(kept->config.cluster.nodes, fits)) return kept;
  }
  changes.regroups = true;
  const std::size_t groups = manifest.groups.size();
  if (old.cluster.partitions > 1 && groups > 1 && replicas >= kRestoredGroupReplicasMin * groups) {
    for (std::size_t i = 0; i < replicas; ++i) {
      changes.partitions.push_back(manifest.groups[i * groups / replicas].partitions);
    }
  }
  return changed_file(old, changes, folder, names);
}

}  // namespace annulus::tools
