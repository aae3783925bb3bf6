#include "proxy/connections/password_watcher.h"

#include <chrono>
#include <cstdio>
#include <utility>

#include "proxy/protocol/users/password.h"

namespace annulus::proxy {

Result<std::unique_ptr<PasswordWatcher>> PasswordWatcher::start(const std::string& path,
                                                                const std::string& password) {
  constexpr std::chrono::milliseconds kInterval{250};
  std::unique_ptr<PasswordWatcher> watcher(new PasswordWatcher(path, password));
  const Status started = watcher->thread_.start("password-watch", "to watch " + path, kInterval,
                                                [self = watcher.get()] { self->reread(); });
  if (!started) return started.error();
  return watcher;
}

void PasswordWatcher::reread() {
  const Result<std::string> read = password_of_file_quietly(path_);
  const std::string outcome = read ? *read : read.error().message;
  // A file that is being written may be incomplete, so it has to read the same twice.
  if (std::exchange(last_read_, outcome) != outcome) return;
  is_failing_.store(!read, std::memory_order_relaxed);
  if (!read) {
    if (std::exchange(failure_, outcome) == outcome) return;
    std::fprintf(stderr, "warning: the previous password stays in use: %s\n", outcome.c_str());
    return;
  }
  if (std::exchange(failure_, "").empty() && *read == password_) return;
  warn_of_spaces(*read, path_);
  std::fprintf(stderr, "note: %s: the password was reloaded\n", path_.c_str());
  const std::lock_guard lock(mutex_);
  password_ = *read;
  has_changed_.store(true, std::memory_order_relaxed);
}

}  // namespace annulus::proxy
