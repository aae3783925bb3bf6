// Programs that an experiment runs beside itself: found, started, read, ended by their pid.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "dataplane/result.h"
#include "tools/cli/process/scratch_directory.h"

namespace annulus::bench {

/// Fails, with the Debian package to install, if the program is not in PATH.
Status require_program(const std::string& program, const std::string& package);

using tools::ScratchDirectory;

/// A program whose standard output this process reads. It dies with this process.
class Child {
 public:
  /// `arguments[0]` is searched in PATH; "annulus" is this program. Standard error goes where
  /// standard output goes.
  explicit Child(std::vector<std::string> arguments);
  Child(const Child&) = delete;
  Child& operator=(const Child&) = delete;
  ~Child();

  /// Waits until the output contains `text`. Fails with the output if it ends before, or time does.
  Status await(const std::string& text, int timeout_seconds);
  /// All output until the program ends; fails with it if the exit status is not 0. A program that
  /// takes longer is stopped.
  annulus::Result<std::string> finish(int timeout_seconds);
  /// Whether it has, without waiting for it; and what it had written when that was asked.
  bool ended() { return ends_within(0); }
  const std::string& output() const { return text_; }
  /// -1 once the program has ended.
  pid_t pid() const { return pid_; }
  /// SIGKILL, at once.
  void end_at_once();
  /// SIGTERM, and SIGKILL if that does not help for 10 s. Without effect once ended.
  void stop();

 private:
  /// Waits for the program's end, and then reads what it has written in either case.
  bool ends_within(int milliseconds);

  std::string name_;
  pid_t pid_ = -1;
  int process_ = -1;  // a descriptor that becomes readable when the program ends
  int status_ = 0;    // as waitpid() gave it
  int output_ = -1;   // a file in memory
  std::string text_;  // output so far
};

}  // namespace annulus::bench
