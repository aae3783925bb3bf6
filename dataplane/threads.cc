#include "dataplane/threads.h"

#include <pthread.h>
#include <sys/prctl.h>

#include <array>
#include <csignal>
#include <cstring>
#include <system_error>

#include "dataplane/cpus.h"

namespace annulus::dataplane {

Error thread_refused(const std::string& purpose, int error) {
  // The C library reports a stack that cannot be mapped with the same error as the limit.
  return Error{"cannot start a thread " + purpose + " (" + std::strerror(error) + "); " +
               kRaiseThreadLimit + ", or check that there is memory for its stack (ulimit -v)"};
}

std::string this_thread_name() {
  std::array<char, kThreadNameBytesMax + 1> name{};
  prctl(PR_GET_NAME, name.data());
  return name.data();
}

void name_this_thread(const std::string& name) { prctl(PR_SET_NAME, name.c_str()); }

Status start_thread(std::thread& thread, const std::string& name, const std::string& purpose,
                    std::function<void()> body) {
  try {
    thread = std::thread([name, body = std::move(body)] {
      name_this_thread(name);
      body();
    });
  } catch (const std::system_error& refusal) {
    return thread_refused(purpose, refusal.code().value());
  }
  return {};
}

Status start_background_thread(std::thread& thread, const std::string& name,
                               const std::string& purpose, std::function<void()> body) {
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  // The new thread inherits the caller's mask, which may be the CPU of a polling core.
  Status started =
      start_thread(thread, name, purpose, [cpus = spare_cpus(), run = std::move(body)] {
        (void)confine_this_thread(cpus);
        run();
      });
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  return started;
}

}  // namespace annulus::dataplane
