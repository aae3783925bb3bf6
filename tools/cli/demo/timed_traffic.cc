#include "tools/cli/demo/timed_traffic.h"

#include <unistd.h>

#include "tools/cli/process/stopwatch.h"

namespace annulus::tools {

Result<WorkloadResult> time_traffic(const std::string& what, Traffic& traffic, double seconds,
                                    const StopSignals& signals) {
  const std::uint64_t wrong_earlier = traffic.wrong();
  // The clock starts with the first reply, so that opening the sessions is not measured.
  const std::uint64_t answered_earlier = traffic.answered();
  traffic.begin();
  for (const Stopwatch waited; traffic.answered() == answered_earlier;) {
    if (signals.wait(1)) return Error{"interrupted"};
    if (waited.seconds() > 10) return Error{what + ": no command was answered"};
  }
  const Stopwatch watch;
  const std::uint64_t answered_before = traffic.answered();
  if (signals.wait(static_cast<int>(seconds * 1'000))) return Error{"interrupted"};
  traffic.end();
  const Stopwatch waited;
  while (!traffic.idle() && waited.seconds() < 10) usleep(1'000);
  if (!traffic.idle()) return Error{what + ": some commands were not answered"};
  return WorkloadResult{what, traffic.answered() - answered_before, traffic.wrong() - wrong_earlier,
                        watch.seconds()};
}

}  // namespace annulus::tools
