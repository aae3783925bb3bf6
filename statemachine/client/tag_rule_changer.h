// A client that changes a cluster's tag rules. With one group that takes one command. With several
// it carries the keys between them, by the steps of key_move.h. It may be dropped at any moment,
// since the replicas cancel an abandoned change. The command line and the simulator poll it.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "statemachine/batch/key_move.h"
#include "statemachine/client.h"

namespace annulus::statemachine {

struct TagRuleChange {
  TagRuleSet rules;      // Their version follows that of the cluster.
  std::uint64_t id = 0;  // It is not 0, and differs for each attempt.
  std::uint32_t fence_timeout_ms = 0;
  std::uint32_t carried_bytes_max = kCarriedBytesMax;
  std::uint32_t chunk_bytes = kMoveChunkBytesMax;
};

class TagRuleChanger final : private CompletionSink {
 public:
  struct Ending {
    /// With kRefused the change was cancelled, or the rules have another version. With kTooLarge,
    /// `bytes` would have to be carried. With kNoSpace, the group of `slice` lacks `bytes`.
    CommandStatus status{};
    std::uint64_t bytes = 0;
    std::uint32_t slice = 0;
  };

  /// Each step may take `options.deadline`.
  TagRuleChanger(const ClientOptions& options, const consensus::Configuration& configuration,
                 dataplane::Transport& transport);

  /// Abandons any earlier change.
  void begin(TagRuleChange change, Nanos now);
  dataplane::PollResult poll(Nanos now, std::uint32_t budget);
  /// It is empty while the change is under way.
  const std::optional<Ending>& ending() const { return ending_; }
  TagRuleAction phase() const { return phase_; }

 private:
  struct Request {
    std::uint32_t number = 0;
    std::uint32_t offset = 0;
    std::uint32_t amount = 0;
    std::span<const std::byte> payload = {};
    std::span<std::byte> reply = {};  // The reply must have this size, and is copied here.
  };
  struct Group {
    std::uint32_t first_slice = 0;
    KeyMoveSummary summary = {};
  };

  void on_completions(std::span<const Completion> completions, Nanos now) override;
  std::optional<SessionHandle> ready_session(Nanos now);
  bool submit_next(Nanos now);
  void enter(TagRuleAction phase, std::vector<Request> requests);
  void on_phase_ended();
  void summarize_next_group();
  std::uint64_t leaving_bytes() const;
  std::optional<Ending> find_obstacle() const;
  std::vector<Request> chunks_to_read();
  std::vector<Request> chunks_to_carry() const;
  void cancel(const Ending& reason);

  const Nanos step_timeout_;
  const std::uint32_t chunk_bytes_max_;
  Client client_;
  std::optional<SessionHandle> session_;
  TagRuleChange change_;
  std::deque<Group> groups_;
  std::vector<std::byte> carried_;
  TagRuleAction phase_{};
  std::vector<Request> requests_;  // of this phase
  std::uint64_t first_tag_ = 0;    // of those requests
  std::size_t submitted_ = 0;
  std::size_t answered_ = 0;
  CommandStatus status_{};  // of the phase's first request that has failed
  Nanos give_up_at_ = kNever;
  Ending cancelled_for_;
  std::optional<Ending> ending_ = Ending{};
};

}  // namespace annulus::statemachine
