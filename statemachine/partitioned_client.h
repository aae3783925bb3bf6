// A client of a cluster whose state may be divided among its replicas. What concerns one partition
// goes to the replicas that hold it, and costs the others nothing: it has a Client for each, and
// one for what concerns several. Where the state is not divided, it is one Client.
//
// Commands of one session are executed in the order in which they were submitted, as far as they
// concern the same partition. Whoever submits one that concerns several waits first until those
// before it are answered, and then for its own answer.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "statemachine/client.h"
#include "statemachine/partition_map.h"

namespace annulus::statemachine {

class LaneTransports;

class PartitionedClient final : public dataplane::Stage {
 public:
  PartitionedClient(const ClientOptions& options, const consensus::Configuration& configuration,
                    dataplane::Transport& transport, CompletionSink& sink);
  ~PartitionedClient() override;

  /// Null: the state is not divided.
  const PartitionMap* map() const { return map_; }

  /// As Client's, but that completions do not name the session.
  Result<SessionHandle> open_session(std::uint32_t window, std::uint32_t reply_bytes = 64);
  SessionState session_state(SessionHandle session) const;
  bool session_ready(SessionHandle session) const {
    return session_state(session) == SessionState::kReady;
  }
  void close_session(SessionHandle session, Nanos now);
  /// `place` as the map says; any if there is none.
  SubmitOutcome submit(std::uint32_t place, SessionHandle session, std::uint8_t service,
                       std::uint8_t flags, std::uint32_t body_bytes, std::uint64_t tag, Nanos now,
                       std::span<std::byte>& body, Nanos deadline = 0, std::uint32_t stream = 0);

  bool holds_back_write(std::uint32_t place, SessionHandle session, std::uint32_t stream);

  /// As Client's, for the replicas of all partitions.
  void listen(std::uint64_t topic) { lanes_[0]->listen(topic); }
  void unlisten(std::uint64_t topic) { lanes_[0]->unlisten(topic); }

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "client"; }
  int wait_descriptor() const override { return lanes_[0]->wait_descriptor(); }

  void touch_memory();
  std::uint32_t outstanding() const;
  std::uint32_t acceptors() const { return lanes_[0]->acceptors(); }
  /// One for each partition, and the last for several at a time; or only one.
  const std::vector<std::unique_ptr<Client>>& lanes() const { return lanes_; }

 private:
  /// What a session is in each lane.
  using Handles = std::vector<SessionHandle>;

  Client& lane(std::uint32_t place) { return *lanes_[lanes_.size() == 1 ? 0 : place_of(place)]; }
  std::size_t place_of(std::uint32_t place) const {
    return place < lanes_.size() - 1 ? place : lanes_.size() - 1;
  }

  const PartitionMap* const map_;
  std::unique_ptr<LaneTransports> transports_;
  std::vector<std::unique_ptr<Client>> lanes_;
  std::vector<Handles> sessions_;  // empty: the place is free
};

}  // namespace annulus::statemachine
