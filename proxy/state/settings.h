// The parameters of CONFIG GET and CONFIG SET. A proxy keeps some until it restarts: those of its
// logs and connections, and tuning knobs of Redis that have no effect here. Others are fixed and
// accept only the value that they have. The cluster's own are checked here and set through the
// order.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace annulus::proxy {

constexpr std::string_view kEventsParameter = "notify-keyspace-events";
constexpr std::string_view kPolicyParameter = "maxmemory-policy";

class Settings {
 public:
  /// A name and a value.
  using Parameter = std::pair<std::string_view, std::string>;

  /// What a CONFIG SET would do. If there is an error, it does nothing.
  struct Change {
    std::string error;
    /// The argument that names a parameter of the cluster, or 0. Nothing else changes with one.
    std::size_t cluster_argument = 0;
    std::vector<std::int64_t> values;
  };

  /// The proxy has reserved memory for `clients_max` connections, so maxclients cannot exceed it.
  Settings(std::uint32_t clients_max, std::uint32_t idle_timeout_seconds);

  /// `fixed` has the parameters that describe the proxy and cannot be changed.
  Change plan(std::span<const std::string_view> arguments, std::span<const Parameter> fixed) const;
  void apply(const Change& change) { values_ = change.values; }

  /// Appends the parameters that the proxy keeps, under each of their names.
  void list(std::vector<Parameter>& parameters) const;
  /// The name of a parameter that a restart would change, or nothing.
  std::string_view first_changed() const;

  std::int64_t slow_log_threshold_us() const { return values_[0]; }
  std::size_t slow_log_entries_max() const { return static_cast<std::size_t>(values_[1]); }
  std::size_t acl_log_entries_max() const { return static_cast<std::size_t>(values_[2]); }
  std::uint32_t clients_max() const { return static_cast<std::uint32_t>(values_[kMaxClients]); }
  std::int64_t idle_timeout_seconds() const { return values_[kTimeout]; }
  std::size_t tracked_keys_max() const { return static_cast<std::size_t>(values_[kTrackedKeys]); }

 private:
  static constexpr std::size_t kMaxClients = 3;
  static constexpr std::size_t kTimeout = 4;
  static constexpr std::size_t kTrackedKeys = 5;

  std::vector<std::int64_t> initial_;
  std::vector<std::int64_t> values_;
};

}  // namespace annulus::proxy
