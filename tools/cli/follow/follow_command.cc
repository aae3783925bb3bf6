#include "tools/cli/follow/follow_command.h"

#include "tools/cli/follow/cut_over.h"
#include "tools/cli/follow/follower.h"

namespace annulus::tools {

Status run_follow_command(const FollowArguments& arguments, const ImportOptions& import) {
  const Result<FollowOptions> options = FollowOptions::from(arguments, import);
  if (!options) return options.error();
  Result<FencedWriter> writer = FencedWriter::connect(options->proxies);
  if (!writer) return writer.error();
  return arguments.cuts_over ? cut_over(*options, *writer) : follow_source(*options, *writer);
}

}  // namespace annulus::tools
