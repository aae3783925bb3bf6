// Ctrl-C and SIGTERM as a readable descriptor, so that a main thread can wait for them beside other
// things.
#pragma once

namespace annulus::tools {

/// Blocks SIGINT and SIGTERM for this thread and all that it starts later, and reads them instead.
/// One a process, made before any thread. SIGHUP also counts if the process has a terminal and does
/// not ignore that signal (as under nohup), so that closing the terminal stops the command cleanly.
/// Without a terminal SIGHUP is ignored.
class StopSignals {
 public:
  StopSignals();
  StopSignals(const StopSignals&) = delete;
  StopSignals& operator=(const StopSignals&) = delete;
  ~StopSignals();
  /// Readable once a signal came.
  int descriptor() const { return descriptor_; }
  /// True when a signal comes within the time.
  bool wait(int timeout_ms) const;

 private:
  int descriptor_;
};

/// For servers: neither a closed terminal nor a log rotation ends them. Call it before StopSignals.
void ignore_hangup();

/// Makes a crash name the service's command that caused it, and flush the log, before the process
/// ends as it would have. Handlers that the program or a sanitizer has installed are kept.
void report_fatal_signals();

/// Tells a service manager that started this process (sd_notify(3)) that it serves; else nothing.
void notify_ready();
/// Asks a service manager to wait ten more minutes for notify_ready(), or for the end of a stop.
void extend_manager_timeout();

}  // namespace annulus::tools
