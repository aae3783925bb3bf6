// The error codes for a command that was not executed, because the cluster cannot take it now. The
// proxy writes them, and the tools that are its clients look for them.
#pragma once

#include <cstdint>
#include <string_view>

namespace annulus::proxy {

/// Redis sends this while it starts. Some client libraries then repeat the whole pipeline, and
/// Celery's worker reconnects, whereas it exits on an error code that it does not know.
constexpr std::string_view kLoadingCode = "LOADING ";
/// No client library repeats anything because of this code.
constexpr std::string_view kUnavailableCode = "UNAVAILABLE ";

/// Who should send a refused command again.
enum class Retry : std::uint8_t { kByLibrary, kByApplication };

/// Returns whether the command may succeed if it is sent again later.
constexpr bool is_temporary_refusal(std::string_view error) {
  return error.starts_with(kLoadingCode) || error.starts_with(kUnavailableCode);
}

constexpr std::string_view kTooManyCostly =
    "not executed: too many costly commands are waiting; try again later, and see `annulus top` "
    "for who sends them";
/// The reason for a command that the cluster did not take in time.
constexpr std::string_view kNotTakenInTime =
    "not executed: the cluster did not take the command in time; see that a coordinator and "
    "replicas run, that the proxy reaches them, and that session_memory_mb is not used up";
constexpr std::string_view kAfterRefusal =
    "not executed: an earlier command of this connection has just been refused; send both again";

}  // namespace annulus::proxy
