// Gives out the numbers by which replicas tell whether a command was admitted under settings that
// still hold (statemachine/batch/enforced_settings.h). A change that takes something away replaces
// the numbers concerned, and a number that is no longer in the settings is revoked.
#pragma once

#include <cstdint>
#include <vector>

#include "proxy/state/cluster_settings.h"
#include "statemachine/batch/enforced_settings.h"

namespace annulus::proxy {

/// Returns whether a login that `before` accepts may fail with `after`.
bool narrows_login(const User& before, const User& after);

/// Gives `after`, which is an edited copy of `before`, its numbers. Returns whether a user remains
/// whose rights have been narrowed.
bool renew_grants(const ClusterSettings& before, ClusterSettings& after);

/// Returns whether the number is one of those in the settings.
bool has_grant(const ClusterSettings& settings, Grant grant);

/// Returns false as long as no grant has been revoked and no event is wanted. The replicas need not
/// look into batches until then.
bool needs_enforcing(const ClusterSettings& settings);
/// Returns what the replicas have to know of the settings.
std::vector<statemachine::SettingsPage> pages_of(const ClusterSettings& settings,
                                                 std::uint8_t service);

}  // namespace annulus::proxy
