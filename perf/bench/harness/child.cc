#include "perf/bench/harness/child.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <sstream>

namespace annulus::bench {

Status require_program(const std::string& program, const std::string& package) {
  const char* path = std::getenv("PATH");
  std::istringstream directories(path == nullptr ? "" : path);
  for (std::string directory; std::getline(directories, directory, ':');) {
    if (access((directory + "/" + program).c_str(), X_OK) == 0) return {};
  }
  return Error{program + " is not installed: apt-get install " + package};
}

Child::Child(std::vector<std::string> arguments) : name_(arguments[0]) {
  std::vector<char*> raw;
  for (std::string& argument : arguments) raw.push_back(argument.data());
  raw.push_back(nullptr);
  const char* program = name_ == "annulus" ? "/proc/self/exe" : raw[0];
  // A pipe would stop the program when it is full, since nobody reads during a measurement.
  output_ = memfd_create("output", MFD_CLOEXEC);
  CHECK(output_ >= 0 && fcntl(output_, F_SETFL, O_APPEND) == 0);
  const pid_t parent = getpid();
  pid_ = fork();
  CHECK(pid_ >= 0);
  if (pid_ == 0) {
    prctl(PR_SET_PDEATHSIG, SIGTERM);
    if (getppid() != parent) _exit(1);
    // The program would inherit the signals that StopSignals blocks, and never see SIGTERM.
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, nullptr);
    dup2(output_, STDOUT_FILENO);
    dup2(output_, STDERR_FILENO);
    execvp(program, raw.data());
    _exit(127);
  }
  process_ = static_cast<int>(syscall(SYS_pidfd_open, pid_, 0));
  CHECK(process_ >= 0);
}

Child::~Child() {
  stop();
  close(process_);
  close(output_);
}

bool Child::ends_within(int milliseconds) {
  pollfd wait{process_, POLLIN, 0};
  if (pid_ >= 0 && poll(&wait, 1, milliseconds) > 0 && waitpid(pid_, &status_, 0) == pid_)
    pid_ = -1;
  std::array<char, 4'096> part{};
  for (;;) {
    const ssize_t bytes = pread(output_, part.data(), part.size(), std::ssize(text_));
    if (bytes <= 0) return pid_ < 0;
    text_.append(part.data(), static_cast<std::size_t>(bytes));
  }
}

Status Child::await(const std::string& text, int timeout_seconds) {
  const auto until = std::chrono::steady_clock::now() + std::chrono::seconds(timeout_seconds);
  for (bool is_over = false; text_.find(text) == std::string::npos;) {
    if (is_over) return Error{name_ + " does not serve; its output: " + text_};
    is_over = ends_within(1) || std::chrono::steady_clock::now() >= until;
  }
  return {};
}

annulus::Result<std::string> Child::finish(int timeout_seconds) {
  if (!ends_within(timeout_seconds * 1'000)) {
    stop();
    return Error{name_ + " did not end within " + std::to_string(timeout_seconds) +
                 " s; its output: " + text_};
  }
  if (WIFEXITED(status_) && WEXITSTATUS(status_) == 0) return text_;
  return Error{name_ + " failed: " + text_};
}

void Child::stop() {
  if (pid_ < 0) return;
  kill(pid_, SIGTERM);
  if (!ends_within(10'000)) end_at_once();
}

void Child::end_at_once() {
  if (pid_ < 0) return;
  kill(pid_, SIGKILL);
  waitpid(pid_, &status_, 0);
  pid_ = -1;
}

}  // namespace annulus::bench
