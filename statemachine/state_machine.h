// The simple way to have something replicated: a class that keeps its state in ordinary containers,
// executes a command at a time, and can save all of its state and load it again.
//
// Guaranteed by the engine: every replica calls execute() with the same commands in the same order,
// and each command at most once; one call at a time, and save() and load() between them.
//
// Required: what execute() answers, and the state it leaves, depend on the command and the state
// alone. No clock, no randomness, no threads, no iteration over unordered containers or in the
// order of addresses. save() writes everything that a later answer depends on, in an order that is
// the same on all replicas, and load() reads just that.
//
// Limits: nothing is executed while the state is saved, which is whenever it is copied: for the
// disk as logs fill, and for replicas that come later. Where that takes too long, or several
// workers are to execute at a time, Service is the way (service.h).
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "statemachine/service.h"
#include "statemachine/state_stream.h"

namespace annulus::statemachine {

class StateMachine {
 public:
  /// `return "text";`, `return CommandStatus::kRefused;` or `return {CommandStatus::kRefused,
  /// why};`
  struct Reply {
    Reply(std::string text) : bytes(std::move(text)) {}  // NOLINT: implicit by design
    Reply(const char* text) : bytes(text) {}             // NOLINT: implicit by design
    Reply(CommandStatus how, std::string text = {})      // NOLINT: implicit by design
        : status(how), bytes(std::move(text)) {}
    CommandStatus status = CommandStatus::kOk;
    std::string bytes;
  };

  virtual ~StateMachine() = default;

  virtual Reply execute(std::string_view command) = 0;

  /// Whether execute() changes nothing for this command: then one replica executes it, not all, and
  /// clients may send it with kReadOnly. Says the same whatever the state. If execute() throws
  /// for such a command, the client gets CommandStatus::kFailed.
  virtual bool reads_only(std::string_view /*command*/) const { return false; }

  virtual void save(StateWriter& out) const = 0;

  /// Into an object that was just made.
  virtual void load(StateReader& in) = 0;

  /// For execute(): the version of the service under which the command is executed, as in
  /// Replies::version(). It is 0 elsewhere, because what save() writes has to follow from the state
  /// alone.
  std::uint16_t service_version() const { return service_version_; }
  /// Calls execute() as a replica does under that version.
  Reply execute_at_version(std::uint16_t version, std::string_view command) {
    // A read may throw, and save() must not see the version afterwards.
    struct Reset {
      std::uint16_t& field;
      ~Reset() { field = 0; }
    };
    service_version_ = version;
    const Reset reset{service_version_};
    return execute(command);
  }

 private:
  std::uint16_t service_version_ = 0;
};

using MakeStateMachine = std::function<std::unique_ptr<StateMachine>()>;

constexpr std::uint64_t kStateBytesMax = std::uint64_t{512} << 20;

/// The service that a state machine is to the engine: `make` is called for a new one whenever a
/// state is to be loaded. What save() writes may take `state_bytes_max`; if it is more, execution
/// goes on, but the state cannot be copied, and this is said on stderr.
std::unique_ptr<Service> make_service(std::string name, std::uint8_t id, MakeStateMachine make,
                                      std::uint64_t state_bytes_max = kStateBytesMax);

}  // namespace annulus::statemachine
