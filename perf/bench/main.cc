// The executable annulus-bench, which `annulus bench` and `annulus chaos` start. It also has the
// subcommands `node`, `dev` and `hub`, because both start their clusters by executing it again.
#include "annulus/main.h"

#include "perf/bench/experiment.h"
#include "tests/chaos/chaos_command.h"
#include "tests/chaos/entities/journal.h"

int main(int argc, char** argv) {
  return annulus::main(argc, argv, annulus::chaos::program_services(),
                       {annulus::bench::add_bench_command, annulus::chaos::add_chaos_command});
}
