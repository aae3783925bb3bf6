#include "node/server/founding_mark.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <fstream>

#include "dataplane/quoting.h"
#include "dataplane/udp/udp_socket.h"
#include "node/assembly/log_file.h"
#include "node/config/program_name.h"
#include "recovery/directory.h"

namespace annulus::tools {
namespace {

std::filesystem::path founding_mark_path(const Config& config) {
  std::error_code ignored;
  return std::filesystem::absolute(config.path, ignored).replace_filename("founded");
}

std::string permit_path(const NodeConfig& acceptor) {
  return acceptor.directory + "/" + kFoundingPermitFile;
}

std::string cluster_line(const Config& config) { return std::to_string(config.cluster.id); }

std::string acceptor_line(const Config& config, const NodeConfig& acceptor) {
  return cluster_line(config) + " " + acceptor.name;
}

bool mark_has(const Config& config, const std::string& wanted) {
  std::ifstream file(founding_mark_path(config));
  for (std::string line; std::getline(file, line);) {
    if (line == wanted) return true;
  }
  return false;
}

/// Servers may share the folder, so each appends its line in one write. The line break in front
/// keeps it apart from a line that was torn or edited.
Status add_to_mark(const Config& config, const std::string& line) {
  const std::filesystem::path path = founding_mark_path(config);
  const dataplane::Descriptor file(
      open(path.c_str(), O_WRONLY | O_APPEND | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0644));
  if (file.get() >= 0) {
    // Root writes the file with a strict umask, and the server's user must be able to read it.
    (void)fchmod(file.get(), 0644);
    const std::string text =
        (lseek(file.get(), 0, SEEK_END) == 0
             ? "# These clusters exist, so --auto does not create them again.\n"
             : "\n") +
        line + "\n";
    errno = ENOSPC;  // A short write sets no error.
    if (write(file.get(), text.data(), text.size()) == std::ssize(text) && fsync(file.get()) == 0) {
      return recovery::sync_directory(path.parent_path());
    }
  }
  return Error{path.string() + ": cannot be written (" + std::strerror(errno) +
               "), so the servers would create a second, empty cluster if all started without "
               "their disks"};
}

}  // namespace

std::string founding_mark_objection(const Config& config, const NodeConfig& acceptor) {
  std::error_code ignored;
  const bool lacks_permit = mark_has(config, acceptor_line(config, acceptor)) &&
                            !std::filesystem::exists(permit_path(acceptor), ignored);
  if (!lacks_permit && !mark_has(config, cluster_line(config))) return "";
  return founding_mark_path(config).string() +
         " says that this one has run before. Mount the disks. To begin again without the data, "
         "delete that file on every server and restart them";
}

void mark_as_founded(const Config& config, const NodeConfig& acceptor) {
  if (mark_has(config, cluster_line(config))) return;
  const Status added = add_to_mark(config, cluster_line(config));
  if (added || mark_has(config, acceptor_line(config, acceptor))) return;
  std::fprintf(stderr,
               "warning: %s. Add the line `%s` to that file, or run this as root before each "
               "start: %s prepare --config %s --name %s\n",
               added.error().message.c_str(), cluster_line(config).c_str(), program_name().c_str(),
               shell_word(config.path).c_str(), shell_word(acceptor.name).c_str());
}

Status mark_before_start(const Config& config, const NodeConfig& acceptor) {
  if (mark_has(config, acceptor_line(config, acceptor))) return {};
  std::error_code ignored;
  if (!std::filesystem::exists(log_path(acceptor), ignored)) {
    // O_EXCL follows no link, which the server's user could have pointed at any file.
    const std::string path = permit_path(acceptor);
    const dataplane::Descriptor permit(
        open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (permit.get() < 0 && errno != EEXIST) {
      return Error{path + ": cannot be written: " + std::strerror(errno) +
                   "; the directory needs free space, on a file system that is writable"};
    }
    if (Status synced = recovery::sync_directory(acceptor.directory); !synced) return synced;
  }
  // A read-only folder must not keep the server from starting. The server warns of it.
  (void)add_to_mark(config, acceptor_line(config, acceptor));
  return {};
}

Status erase_founding_permit(const NodeConfig& acceptor) {
  const std::string path = permit_path(acceptor);
  if (unlink(path.c_str()) == 0) return recovery::sync_directory(acceptor.directory);
  if (errno == ENOENT) return {};
  return Error{path + ": cannot be deleted: " + std::strerror(errno) +
               "; this user must be able to write to the directory"};
}

}  // namespace annulus::tools
