// `annulus`: the program of the key-value store and the B-tree, with the commands that show,
// measure and test Annulus itself.
#include "annulus/main.h"

#include "perf/bench/bench_command.h"
#include "tests/chaos/chaos_command.h"
#include "tools/demo_command.h"
#include "tools/sim_command.h"

int main(int argc, char** argv) {
  return annulus::main(argc, argv, {annulus::kv_service(), annulus::btree_service()},
                       {annulus::tools::add_demo_command, annulus::bench::add_bench_command,
                        annulus::tools::add_sim_command, annulus::chaos::add_chaos_command});
}
