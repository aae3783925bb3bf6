// The names under which this layer registers the figures that a node's status is derived from.
// Writer and reader share them, so that they cannot spell them differently.
#pragma once

namespace annulus::recovery {

/// Where a registry has a gauge or a counter of a node.
struct GaugeName {
  const char* stage;
  const char* name;
};

constexpr GaugeName kOtherBuildGauge{"checkpoint", "other_build"};
constexpr GaugeName kUpgradesStoredGauge{"checkpoint", "upgrades_stored"};
constexpr GaugeName kFilesMissingGauge{"storage", "files_missing"};
constexpr GaugeName kStorageStalledGauge{"storage", "stalled_seconds"};

/// How long each write to an acceptor's log has taken.
constexpr const char* kLogWriteHistogram = "log_write_ns";

}  // namespace annulus::recovery
