// `annulus cluster move`: has replicas take partitions over, by the steps of
// consensus/membership/partitions.h. It keeps nothing: typed again, it goes on from where the
// cluster is.
#pragma once

namespace CLI {
class App;
}

namespace annulus::tools {

void add_move_command(CLI::App& cluster, int& status);

}  // namespace annulus::tools
