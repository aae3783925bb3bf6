// The files of the folder page/, which the build compiles into the program.
#pragma once

namespace annulus::tools {

extern const char* const kPageHtml;
extern const char* const kPageCss;
extern const char* const kPageScript;

}  // namespace annulus::tools
