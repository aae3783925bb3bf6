// The feature level of a cluster, and the versions of its services. They are part of the replicated
// membership and only rise, so two releases can run side by side (docs/operating/upgrading.md).
//
// A change to what is sent, stored or executed takes a new level, and follows these rules:
// - A node sends and stores a new form only while Configuration::versions says that its level is
//   active. It accepts every form that it knows at any time, because others may hear of an upgrade
//   sooner than it does.
// - Execution goes by Replies::rules(), which are those of the level at the command's instance.
//   That holds for the correction of a wrong result, too. rules.h has the rules of every level.
// - A node that meets a level which it does not know stops. So that it can, the encoding of a
//   configuration and the start of a root stay as they are, and later levels only append to them.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "consensus/rules.h"
#include "dataplane/wire_int.h"

namespace annulus::consensus {

/// The newest level that this program offers, which in a release is kNewestLevel.
std::uint16_t offered_level();

/// Services with higher ids stay at version 1.
constexpr std::size_t kVersionedServicesMax = 15;

struct Versions {
  /// The feature level, and then the version of each service by its id.
  std::array<std::uint16_t, 1 + kVersionedServicesMax> of = {1, 1, 1, 1, 1, 1, 1, 1,
                                                             1, 1, 1, 1, 1, 1, 1, 1};

  static Versions at_level(std::uint16_t level) {
    Versions versions;
    versions.of[0] = level;
    return versions;
  }
  std::uint16_t level() const { return of[0]; }
  Rules rules() const { return {level()}; }
  std::uint16_t of_service(std::uint8_t id) const { return id < of.size() ? of[id] : 1; }
  /// Whether none of these is lower than the other's.
  bool covers(const Versions& other) const {
    return std::ranges::equal(of, other.of, std::greater_equal());
  }
  void raise_to(const Versions& other) {
    for (std::size_t i = 0; i < of.size(); ++i) of[i] = std::max(of[i], other.of[i]);
  }
  bool operator==(const Versions&) const = default;
};

/// A hash of the settings that all acceptors must share, in the form that each level sends.
struct SettingsFingerprint {
  std::uint64_t with_memory = 0;
  std::uint64_t without_memory = 0;

  std::uint64_t under(Rules rules) const {
    return rules.lets_memory_differ() ? without_memory : with_memory;
  }
  bool operator==(const SettingsFingerprint&) const = default;
};

using WireVersions = std::array<u16le, 1 + kVersionedServicesMax>;
WireVersions to_wire(const Versions& versions);
Versions from_wire(const WireVersions& wire);

/// What a program can run.
struct VersionSupport {
  Versions oldest = Versions::at_level(kOldestLevel);
  Versions newest = Versions::at_level(kNewestLevel);

  bool includes(const Versions& versions) const {
    return versions.covers(oldest) && newest.covers(versions);
  }
  /// Completes the sentence "The cluster ..." with what is not supported, and what to do about it.
  /// Returns nothing if all of `versions` are.
  std::optional<std::string> refusal(const Versions& versions) const;
};

/// Completes the sentence "The cluster ..." for a level that is not served, with the ways to leave
/// it.
std::string old_level_advice(const Versions& versions);

}  // namespace annulus::consensus
