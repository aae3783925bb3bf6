// A user of one server whose rights are taken away again and again, through another server. Once
// that has been answered, the user must get no command executed and no message, whatever has
// happened to its own server meanwhile.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "tests/chaos/pipeline.h"

namespace annulus::chaos {

class LeavingUser {
 public:
  LeavingUser(const Network& network, std::uint32_t server, std::uint64_t seed)
      : network_(network), server_(server), random_(seed + server) {}

  /// While it is silent, it begins no further step.
  void poll(bool is_silent);
  std::uint32_t server() const { return server_; }
  const Status& status() const { return status_; }
  /// How often the user has been refused or disconnected, as it should be.
  std::uint64_t refusals() const { return refusals_; }

 private:
  enum class Step : std::uint8_t { kNone, kCreating, kLoggingIn, kSubscribing, kRevoking, kTrying };

  bool is_waiting() const;
  void create();
  void log_in();
  void subscribe();
  void revoke();
  void try_commands();
  /// Returns a handler for a reply without which the round is abandoned.
  Pipeline::Handler required();
  void fail(const std::string& what);

  const Network& network_;
  const std::uint32_t server_;
  bench::Random random_;
  const std::string name_ = "leaver" + std::to_string(server_ + 1);
  Pipeline administrator_{network_, (server_ + 1) % kServers};
  std::optional<Pipeline> commands_;
  std::optional<Pipeline> subscriber_;
  std::uint64_t round_ = 0;
  Step step_ = Step::kNone;
  std::uint32_t replies_missing_ = 0;
  Nanos continue_at_ = 0;
  Status status_;
  std::uint64_t refusals_ = 0;
};

/// Plants a defect for this check: the replicas get pages of settings that no later ones replace,
/// so they never revoke a grant. It needs a cluster that talks UDP.
Status disable_revocations(const std::string& config_path, bool has_notifications);

}  // namespace annulus::chaos
