// One instance of an author's service, which executes commands one by one without a cluster. It is
// the reference for a simulated run, and the state that the author's invariant sees.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "node/simulation.h"
#include "statemachine/service_harness.h"

namespace annulus::tools {

/// Makes the service as a replica does.
ServiceFactory simulated_services(const ServiceMaker& maker, const SimulationOptions& options);
bool is_read_only(const statemachine::Service& service, const std::string& body);
/// Returns one hash for the whole state, computed from its bytes.
std::uint64_t recomputed_hash(const statemachine::Service& service);

class SequentialService final : public SimulatedState {
 public:
  SequentialService(const ServiceMaker& maker, const SimulationOptions& options);

  statemachine::Answer execute(const std::string& body, bool is_read, std::uint8_t timer_flags = 0);
  /// Names the command that was executed last, for a message.
  std::string describe(const std::string& body, bool is_read) const;
  /// Whether the body is a tick or another request of Annulus, and no command of the author.
  bool is_request(const std::string& body) const;
  /// The hash that the service maintains, which is quick to get.
  std::uint64_t hash() const;
  statemachine::Service& service() { return *service_; }
  void set_version(std::uint16_t version) { version_ = version; }

  /// These two throw if the invariant misuses them.
  std::string read(const std::string& command) override;
  std::vector<std::string> events(std::string_view entity) override;
  std::span<const SimulatedWrite> writes() const override { return writes_; }

 private:
  const bool has_entities_;
  const std::unique_ptr<statemachine::Service> service_;
  std::uint16_t version_ = service_->supported_service_versions().newest;
  const std::unique_ptr<std::byte[]> reply_memory_{new std::byte[statemachine::kLongReplyBytesMax]};
  std::vector<SimulatedWrite> writes_;
};

/// Returns the reply and its status, for a message.
std::string quote_answer(const statemachine::Answer& answer);

}  // namespace annulus::tools
