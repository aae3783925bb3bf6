// The limits of a configuration file, which are checked before toml++ parses it. That library
// recurses once for each part of a dotted key, and some of its searches take quadratic time.
#pragma once

#include <cstddef>
#include <iosfwd>
#include <string>
#include <string_view>

#include "dataplane/result.h"

namespace annulus::tools {

constexpr std::size_t kConfigBytesMax = 1U << 20U;
constexpr std::size_t kKeyPartsMax = 16;

/// Reads one byte more than a configuration may have, at most, so that an endless file is refused.
std::string read_config_text(std::istream& file);

/// The error names `path`, and the line if there is one.
Status check_toml_limits(std::string_view text, const std::string& path);

}  // namespace annulus::tools
