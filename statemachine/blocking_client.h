// A client for code that would rather wait: one session, one command at a time. For throughput use
// Client, whose commands overlap.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "dataplane/clock.h"
#include "dataplane/result.h"
#include "statemachine/client.h"

namespace annulus::statemachine {

/// One thread at a time; the calling thread does the client's work while it waits. In the child of
/// a fork(), every call() of an inherited client ends with an error.
class BlockingClient {
 public:
  struct Reply {
    CommandStatus status{};
    std::vector<std::byte> bytes;
    consensus::Instance stale_as_of{};  // as in Completion
    std::string_view text() const {
      return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
    }
  };

  BlockingClient(const ClientOptions& options, const consensus::Configuration& configuration,
                 dataplane::Transport& transport, dataplane::Clock& clock);

  /// Executes one command. Opens a session first when there is none, and after one has expired. The
  /// error says that no session could be had before the deadline; the command was not sent then.
  /// CommandStatus::kOutcomeUnknown: sent, but not answered in time; it may still be executed, but
  /// not after a later call() has been answered, unless that asks for a stale read. A command that
  /// gets CommandStatus::kTryAgain is repeated until the deadline.
  Result<Reply> call(std::uint8_t service, std::uint8_t flags, std::span<const std::byte> body,
                     Nanos deadline = 0);
  /// For services whose commands are text.
  Result<Reply> call(std::uint8_t service, std::string_view command) {
    return call(service, 0, std::as_bytes(std::span(command)));
  }

  /// See Client::listen().
  void listen(std::uint64_t topic) { client_.listen(topic); }
  void unlisten(std::uint64_t topic) { client_.unlisten(topic); }
  /// Returns once a hint has arrived since the last call() began, or after `timeout`.
  void wait_for_hint(Nanos timeout);

  const Client& client() const { return client_; }

 private:
  class Sink final : public CompletionSink {
   public:
    void on_completions(std::span<const Completion> completions, Nanos now) override;
    void on_hints(std::span<const std::uint64_t> topics, Nanos /*now*/) override {
      has_hint |= !topics.empty();
    }
    bool has_hint = false;
    bool done = false;
    Reply reply;
  };

  Status ready_session(Nanos until);
  void turn();

  const Nanos deadline_;
  dataplane::Clock& clock_;
  Sink sink_;
  Client client_;
  SessionHandle session_{};
  bool have_session_ = false;
};

}  // namespace annulus::statemachine
