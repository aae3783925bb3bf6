#include "node/server/paired_directories.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <vector>

#include "dataplane/quoting.h"
#include "dataplane/random_epoch.h"
#include "dataplane/udp/udp_socket.h"
#include "node/assembly/log_file.h"
#include "node/assembly/node_checkpoint.h"
#include "node/assembly/recorded_settings.h"
#include "node/config/program_name.h"
#include "recovery/directory.h"
#include "recovery/private_files.h"

namespace annulus::tools {
namespace {

/// `annulus reset` leaves this empty file, which shows that the device is the one to use.
constexpr const char* kAcceptedFile = "pair-accepted";

/// What one directory of a pair holds.
struct PairHalf {
  std::string directory;
  std::string record;        // the path of its file
  std::uint64_t number = 0;  // in that file; 0 if it has none for this cluster
  bool has_data = false;
  bool is_accepted = false;
  bool is_present = false;  // Its device is mounted.
};

bool is_on_disk(const std::string& path) {
  std::error_code failure;  // Opening the data reports a directory that this user cannot enter.
  return std::filesystem::exists(path, failure) || failure;
}

std::string data_file_of(const NodeConfig& node) {
  return node.kind == NodeKind::kAcceptor ? log_path(node) : checkpoint_path(node);
}

PairHalf read_half(const ClusterConfig& cluster, const NodeConfig& node, const std::string& name) {
  PairHalf half{node.directory, node.directory + "/" + kPairFilePrefix + name};
  std::ifstream file(half.record);
  if (std::uint64_t id = 0; !(file >> id >> half.number) || id != cluster.id) half.number = 0;
  half.has_data = is_on_disk(data_file_of(node));
  half.is_accepted = is_on_disk(node.directory + "/" + kAcceptedFile);
  half.is_present = half.has_data || half.is_accepted || is_on_disk(half.record);
  return half;
}

std::filesystem::path parent_of(const std::string& directory) {
  std::error_code ignored;
  return std::filesystem::absolute(directory + "/..", ignored).lexically_normal();
}

/// A directory beside the other one may still be a mount point, or a link to another device.
bool are_apart(const PairHalf& a, const PairHalf& b) {
  if (parent_of(a.directory) != parent_of(b.directory)) return true;
  struct stat first {};
  struct stat second {};
  return stat(a.directory.c_str(), &first) == 0 && stat(b.directory.c_str(), &second) == 0 &&
         first.st_dev != second.st_dev;
}

Error missing_half(const Config& config, const NodeConfig& node, const PairHalf& half,
                   const PairHalf& other) {
  const bool is_replica = node.kind == NodeKind::kReplica;
  return Error{
      half.directory + ": " +
      (half.is_present ? "is not the directory that was last used with " + other.directory
                       : std::string("has no ") + (is_replica ? "checkpoint" : "log") + " of " +
                             node.name + ", although this server has run before") +
      ". Mount its device, or move the data here if '" +
      (is_replica ? "state_directory" : "directory") + "' has changed. If the device is new, let " +
      node.name + " start empty with: " + program_name() + " reset --config " +
      shell_word(config.path) + " --name " + shell_word(node.name)};
}

Status create_empty_file(const std::string& directory, const std::string& path) {
  if (Status made = recovery::make_private_directory(directory); !made) return made;
  const dataplane::Descriptor file(
      open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644));
  if (file.get() >= 0 || errno == EEXIST) return recovery::sync_directory(directory);
  return Error{path + ": cannot be written: " + std::strerror(errno) +
               "; this user must be able to write to the directory"};
}

Status erase_pair_file(const std::string& directory, const std::string& path) {
  if (!is_on_disk(path)) return {};
  if (unlink(path.c_str()) == 0) return recovery::sync_directory(directory);
  return Error{path + ": cannot be deleted: " + std::strerror(errno) +
               "; this user must be able to write to the directory"};
}

/// A crash at any point leaves a pair that the next start accepts: both files exist before either
/// has a number, and a number changes only while a half is accepted. It changes then so that the
/// former device is not taken for the partner any more.
Status record_pair(const ClusterConfig& cluster, const PairHalf& home, const PairHalf& state) {
  std::uint64_t number = home.number != 0 ? home.number : state.number;
  if (number == 0 || home.is_accepted || state.is_accepted) number = dataplane::random_epoch() | 1U;
  for (const PairHalf* const half : {&home, &state}) {
    if (half->number != 0) continue;
    if (Status made = create_empty_file(half->directory, half->record); !made) return made;
  }
  for (const PairHalf* const half : {&home, &state}) {
    if (half->number == number) continue;
    const std::string text = std::to_string(cluster.id) + " " + std::to_string(number) + "\n";
    if (Status written = write_durably(half->record, text); !written) return written;
    if (Status synced = recovery::sync_directory(half->directory); !synced) return synced;
  }
  for (const PairHalf* const half : {&home, &state}) {
    const Status erased = erase_pair_file(half->directory, half->directory + "/" + kAcceptedFile);
    if (!erased) return erased;
  }
  return {};
}

/// `keeper` is the replica's acceptor, or else its default_place().
Status check_pair(const Config& config, const Server& server, const NodeConfig& keeper,
                  const NodeConfig& replica, bool expects_new_log) {
  const bool has_log = keeper.kind == NodeKind::kAcceptor;
  const PairHalf home = read_half(config.cluster, keeper, replica.name);
  const PairHalf state = read_half(config.cluster, replica, has_log ? keeper.name : "server");
  const bool is_apart = are_apart(home, state);
  if (!is_apart && home.number == 0 && state.number == 0) return {};
  const bool runs_keeper = server.has(keeper.name);
  const bool runs_replica = server.has(replica.name);
  // Without a record, data shows that the partner has run only if the two have always run together.
  const auto is_expected = [&](const NodeConfig& node, const PairHalf& partner) {
    if (partner.number != 0) return partner.has_data || !has_log;
    return partner.has_data && runs_keeper && runs_replica && (!has_log || !node.joins);
  };
  if (runs_replica && !state.is_present && is_expected(replica, home)) {
    return missing_half(config, replica, state, home);
  }
  if (has_log && runs_keeper && !expects_new_log && !home.is_present &&
      is_expected(keeper, state)) {
    return missing_half(config, keeper, home, state);
  }
  if (home.number != 0 && state.number != 0 && home.number != state.number && !home.is_accepted &&
      !state.is_accepted) {
    return has_log && !home.has_data && state.has_data ? missing_half(config, keeper, home, state)
                                                       : missing_half(config, replica, state, home);
  }
  // If they run apart, only the replica's process writes, and only if it sees both directories.
  if (!runs_replica || (!runs_keeper && !home.is_present)) return {};
  // A replica that cannot make its directory says so itself, and the other nodes go on.
  if (is_apart && !recovery::make_private_directory(state.directory)) return {};
  if (is_apart) return record_pair(config.cluster, home, state);
  if (Status erased = erase_pair_file(home.directory, home.record); !erased) return erased;
  return erase_pair_file(state.directory, state.record);
}

/// The acceptor that shares a [[servers]] table or a process with the replica, or null.
const NodeConfig* acceptor_beside(const ClusterConfig& cluster, const Server& server,
                                  const NodeConfig& replica) {
  const ServerConfig* const table = cluster.server_of(replica.name);
  const auto found = std::ranges::find_if(cluster.nodes, [&](const NodeConfig& each) {
    return each.kind == NodeKind::kAcceptor &&
           (table != nullptr ? cluster.server_of(each.name) == table : server.has(each.name));
  });
  return found == cluster.nodes.end() ? nullptr : &*found;
}

/// Returns the subdirectory, or "" if the node has no data.
Result<std::string> move_files_aside(const NodeConfig& node) {
  if (!is_on_disk(data_file_of(node))) return std::string();
  const dataplane::Descriptor data(open(data_file_of(node).c_str(), O_RDONLY | O_CLOEXEC));
  if (data.get() < 0 || flock(data.get(), LOCK_EX | LOCK_NB) != 0) {
    return Error{data_file_of(node) +
                 (errno == EWOULDBLOCK
                      ? ": is in use; stop " + node.name + " first"
                      : ": cannot be opened: " + std::string(std::strerror(errno)) +
                            "; run this as root or as the server's user")};
  }
  std::string aside = node.directory + "/before-reset";
  for (int n = 2; is_on_disk(aside); ++n)
    aside = node.directory + "/before-reset-" + std::to_string(n);
  if (Status made = recovery::make_private_directory(aside); !made) return made.error();
  // The data goes first, because it must never be opened without its settings.
  std::vector<std::filesystem::path> files{data_file_of(node)};
  std::error_code failure;
  for (std::filesystem::directory_iterator each(node.directory, failure), end;
       !failure && each != end; each.increment(failure)) {
    std::error_code ignored;
    if (each->is_regular_file(ignored) && each->path().filename() != files.front().filename()) {
      files.push_back(each->path());
    }
  }
  for (const std::filesystem::path& file : files) {
    if (!failure) std::filesystem::rename(file, aside / file.filename(), failure);
  }
  if (failure) return Error{node.directory + ": its files cannot be moved: " + failure.message()};
  if (Status synced = recovery::sync_directory(aside); !synced) return synced.error();
  return aside;
}

}  // namespace

std::optional<NodeConfig> default_place(const ClusterConfig& cluster, const NodeConfig& replica) {
  const ServerConfig* const table = cluster.server_of(replica.name);
  if (replica.kind != NodeKind::kReplica || table == nullptr || table->directory.empty() ||
      acceptor_beside(cluster, {}, replica) != nullptr) {
    return std::nullopt;
  }
  NodeConfig place = replica;
  place.directory = table->directory + "/" + replica.name;
  return place;
}

Status pair_directories(const Config& config, const Server& server, bool expects_new_log) {
  const ClusterConfig& cluster = config.cluster;
  if (cluster.durability != Durability::kDisk) return {};
  for (const NodeConfig& node : cluster.nodes) {
    if (node.kind != NodeKind::kReplica || node.directory.empty()) continue;
    const NodeConfig* const acceptor = acceptor_beside(cluster, server, node);
    const bool runs_acceptor = acceptor != nullptr && server.has(acceptor->name);
    if (!server.has(node.name) && !(runs_acceptor && cluster.server_of(node.name) != nullptr))
      continue;
    const auto keeper =
        acceptor != nullptr ? std::optional(*acceptor) : default_place(cluster, node);
    if (!keeper) continue;
    if (Status paired = check_pair(config, server, *keeper, node, expects_new_log); !paired)
      return paired;
  }
  return {};
}

Result<std::string> reset_directory(const NodeConfig& node) {
  Result<std::string> aside = move_files_aside(node);
  if (!aside) return aside;
  const Status made = create_empty_file(node.directory, node.directory + "/" + kAcceptedFile);
  if (!made) return made.error();
  return aside;
}

}  // namespace annulus::tools
