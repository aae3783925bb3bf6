#include "node/server/process/signals.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <csignal>
#include <cstddef>
#include <cstdlib>
#include <cstring>
#include <string_view>

#include "dataplane/result.h"
#include "node/assembly/guards/running_call.h"
#include "node/server/process/process_log.h"

namespace annulus::tools {
namespace {

bool has_default_action(int signal) {
  struct sigaction action {};
  return sigaction(signal, nullptr, &action) == 0 && action.sa_handler == SIG_DFL;
}

bool has_controlling_terminal() {
  const int terminal = open("/dev/tty", O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (terminal >= 0) close(terminal);
  return terminal >= 0;
}

void on_fatal_signal(int signal) {
  report_running_command(signal);
  flush_process_log();
  raise(signal);  // It is delivered on return, and by then has its default action again.
}

}  // namespace

void ignore_hangup() { std::signal(SIGHUP, SIG_IGN); }

void report_fatal_signals() {
  struct sigaction action {};
  action.sa_handler = on_fatal_signal;
  action.sa_flags = SA_RESETHAND;
  for (const int signal : {SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV}) {
    if (has_default_action(signal)) sigaction(signal, &action, nullptr);
  }
}

namespace {

void notify_manager(std::string_view message) {
  const char* const path = std::getenv("NOTIFY_SOCKET");
  if (path == nullptr) return;
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  const std::size_t length = std::strlen(path);
  if (length == 0 || length >= sizeof address.sun_path) return;
  std::memcpy(address.sun_path, path, length);
  if (path[0] == '@') address.sun_path[0] = '\0';  // an abstract one
  const int to = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  // Nobody there: nobody waits.
  (void)sendto(to, message.data(), message.size(), MSG_NOSIGNAL,
               reinterpret_cast<const sockaddr*>(&address),
               static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + length));
  close(to);
}

}  // namespace

void notify_ready() { notify_manager("READY=1"); }

void extend_manager_timeout() { notify_manager("EXTEND_TIMEOUT_USEC=600000000"); }

StopSignals::StopSignals() {
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGINT);
  sigaddset(&signals, SIGTERM);
  if (has_default_action(SIGHUP) && has_controlling_terminal()) {
    sigaddset(&signals, SIGHUP);
  } else {
    ignore_hangup();
  }
  CHECK(pthread_sigmask(SIG_BLOCK, &signals, nullptr) == 0);
  descriptor_ = signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);
  CHECK(descriptor_ >= 0);
}

StopSignals::~StopSignals() { close(descriptor_); }

bool StopSignals::wait(int timeout_ms) const {
  pollfd waiting{descriptor_, POLLIN, 0};
  return poll(&waiting, 1, timeout_ms) > 0;
}

}  // namespace annulus::tools
