// Reads and writes the types of this folder as JSON, which other releases and users' scripts read.
// A key that an older release omits leaves its field at the default, and an unknown key is skipped.
// A NodeStatus or MemberList that was read keeps its `received_json`, and is passed on as that, so
// that no key of a newer release is lost. Only the members' addresses may be changed in between.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "node/server/status/process_report.h"
#include "node/server/status/trace_report.h"

namespace annulus::tools {

/// The end of status_json.cc lists the types that these two take.
template <typename T>
std::string write_status(T value);
/// Returns nothing if the text is not JSON, or if a known key has a value of the wrong type.
template <typename T>
std::optional<T> read_status(std::string_view text);

}  // namespace annulus::tools
