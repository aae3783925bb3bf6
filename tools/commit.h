// The commit that the program was built from. Its definition is generated and compiled alone, so
// that a new commit recompiles nothing else.
#pragma once

namespace annulus::tools {

extern const char* const kCommit;

}  // namespace annulus::tools
