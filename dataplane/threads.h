// Starts threads, and explains why the system refuses one. The constructor of std::thread reports
// that with an exception, which would abort a library that is compiled without them.
#pragma once

#include <functional>
#include <string>
#include <thread>

#include "dataplane/result.h"

namespace annulus::dataplane {

/// What an operator can do when the system refuses a thread or a process.
constexpr const char* kRaiseThreadLimit =
    "raise the limit of threads (ulimit -u, TasksMax of the systemd unit, or the container's pids "
    "limit)";

/// `purpose` completes "cannot start a thread", as in "to watch a file". `error` is an errno value.
Error thread_refused(const std::string& purpose, int error);

/// Linux keeps this much of a thread's name, and cuts off the rest.
constexpr std::size_t kThreadNameBytesMax = 15;

/// The name that ps, perf and debuggers show. That of the main thread is the name of the process.
std::string this_thread_name();
void name_this_thread(const std::string& name);

/// Starts `body` in `thread`, which must not be running. It inherits the caller's signal mask.
Status start_thread(std::thread& thread, const std::string& name, const std::string& purpose,
                    std::function<void()> body);

/// Starts a thread on the caller's spare_cpus(). It takes no signal that the program waits for.
Status start_background_thread(std::thread& thread, const std::string& name,
                               const std::string& purpose, std::function<void()> body);

}  // namespace annulus::dataplane
