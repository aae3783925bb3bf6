#include "node/config/secret_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <map>
#include <mutex>
#include <utility>

#include "dataplane/periodic_thread.h"
#include "dataplane/quoting.h"
#include "dataplane/udp/udp_socket.h"
#include "node/config/program_name.h"

namespace annulus::tools {
namespace {

using dataplane::auth::Keyring;

constexpr std::size_t kSecretFileBytesMax = 4'096;
constexpr std::chrono::milliseconds kRereadEvery{250};

Error write_error(const std::string& path) {
  return {path + ": cannot be written: " + std::strerror(errno)};
}

bool write_keys(int file, const Keyring& keyring) {
  const std::string text = format_keyring(keyring);
  errno = ENOSPC;  // A short write sets no error.
  return write(file, text.data(), text.size()) == static_cast<ssize_t>(text.size()) &&
         fsync(file) == 0;
}

/// Rereads one file until it is destroyed.
class SecretWatcher {
 public:
  SecretWatcher(std::string path, const Keyring& keyring)
      : path_(std::move(path)), keyring_(keyring), applied_(format_keyring(keyring)) {}

  Status start() {
    return thread_.start("secret-watch", "to watch " + path_, kRereadEvery, [this] { reread(); });
  }
  const dataplane::auth::SharedKeyring& keyring() const { return keyring_; }

 private:
  void reread() {
    const Result<Keyring> read = read_secret_file(path_);
    const std::string outcome = read ? format_keyring(*read) : read.error().message;
    // A file that is being copied may be incomplete, so it has to read the same twice.
    if (std::exchange(last_read_, outcome) != outcome || outcome == applied_) return;
    applied_ = outcome;
    if (read) {
      keyring_.store(*read);
      std::fprintf(stderr, "note: %s: reloaded; %s\n", path_.c_str(), describe(*read).c_str());
    } else {
      std::fprintf(stderr, "warning: %s. This process keeps its %s\n", outcome.c_str(),
                   describe(keyring_.load()).c_str());
    }
  }

  const std::string path_;
  dataplane::auth::SharedKeyring keyring_;
  std::string applied_;
  std::string last_read_ = applied_;
  dataplane::PeriodicThread thread_;
};

}  // namespace

std::string resolve_secret_path(const std::string& config_path, const std::string& secret_file) {
  std::error_code ignored;
  return std::filesystem::absolute(config_path, ignored).parent_path() / secret_file;
}

Result<Keyring> read_secret_file(const std::string& path) {
  const std::string get_one = "copy it from a machine of the cluster, or for a new cluster run `" +
                              program_name() + " keygen " + shell_path(path) + "`";
  // A FIFO at this path must not block the caller.
  const dataplane::Descriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  struct stat about {};
  if (file.get() < 0 || fstat(file.get(), &about) != 0) {
    const int error = errno;
    return Error{path + ": the cluster's secret cannot be read (" + std::strerror(error) + "); " +
                 (error == EACCES ? "run this as the file's owner or in its group" : get_one)};
  }
  std::string text(kSecretFileBytesMax + 1, '\0');
  const ssize_t bytes = S_ISREG(about.st_mode) ? read(file.get(), text.data(), text.size()) : -1;
  if (bytes < 0 || static_cast<std::size_t>(bytes) > kSecretFileBytesMax) {
    return Error{path + ": is not a secret file, which is a regular file of at most " +
                 std::to_string(kSecretFileBytesMax) + " bytes; " + get_one};
  }
  text.resize(static_cast<std::size_t>(bytes));
  if (text.starts_with("\xef\xbb\xbf")) text.erase(0, 3);  // an editor's byte order mark
  if (text.starts_with("\xff\xfe") || text.starts_with("\xfe\xff")) {
    return Error{path + ": begins with the byte order mark of UTF-16; save it as UTF-8"};
  }
  Result<Keyring> keyring = dataplane::auth::parse_keyring(text);
  if (!keyring) {
    return Error{path + ": is not a secret file: " + keyring.error().message + "; " + get_one};
  }
  if ((about.st_mode & (S_IRWXO | S_IWGRP)) != 0) {
    return Error{path + ": other users can read or change the cluster's secret; run `chmod " +
                 "g-w,o-rwx " + shell_path(path) + "`"};
  }
  return keyring;
}

Status create_secret_file(const std::string& path, const Keyring& keyring) {
  const dataplane::Descriptor file(
      open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR));
  if (file.get() < 0 && errno == EEXIST) {
    return Error{path +
                 ": exists already, and a cluster may depend on it; to change its key, use " +
                 "--rotate"};
  }
  if (file.get() < 0) return write_error(path);
  if (write_keys(file.get(), keyring)) return {};
  const Error error = write_error(path);
  unlink(path.c_str());
  return error;
}

Status replace_secret_file(const std::string& path, const Keyring& keyring) {
  std::error_code ignored;
  const std::string target = std::filesystem::canonical(path, ignored);
  struct stat about {};
  if (stat(target.c_str(), &about) != 0) return write_error(path);
  std::string draft = target + "." + std::string(6, 'X');
  const dataplane::Descriptor file(mkostemp(draft.data(), O_CLOEXEC));
  if (file.get() < 0) return write_error(path);
  if (fchown(file.get(), about.st_uid, about.st_gid) == 0 &&
      fchmod(file.get(), about.st_mode & ACCESSPERMS) == 0 && write_keys(file.get(), keyring) &&
      rename(draft.c_str(), target.c_str()) == 0) {
    const std::string directory = std::filesystem::path(target).parent_path();
    const dataplane::Descriptor parent(open(directory.c_str(), O_RDONLY | O_CLOEXEC));
    return fsync(parent.get()) == 0 ? Status{} : write_error(directory);
  }
  const Error error = write_error(path);
  unlink(draft.c_str());
  return error;
}

std::vector<std::uint16_t> key_ids(const Keyring& keyring) {
  std::vector ids{dataplane::auth::key_id(keyring.current)};
  if (keyring.spare) ids.push_back(dataplane::auth::key_id(*keyring.spare));
  return ids;
}

Result<WatchedSecret> watch_secret_file(const std::string& path) {
  static std::mutex mutex;
  // A forked process inherits the map, but not the watchers' threads.
  static std::map<std::pair<pid_t, std::string>, std::weak_ptr<SecretWatcher>> watchers;
  const std::lock_guard lock(mutex);
  std::shared_ptr<SecretWatcher> watcher = watchers[{getpid(), path}].lock();
  if (watcher == nullptr) {
    if (const Status usable = dataplane::auth::check_cipher(); !usable) return usable.error();
    const Result<Keyring> keyring = read_secret_file(path);
    if (!keyring) return keyring.error();
    watcher = std::make_shared<SecretWatcher>(path, *keyring);
    if (Status started = watcher->start(); !started) return started.error();
    watchers[{getpid(), path}] = watcher;
  }
  return WatchedSecret(watcher, &watcher->keyring());
}

}  // namespace annulus::tools
