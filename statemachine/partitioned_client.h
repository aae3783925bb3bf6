// A Client for a cluster whose state may be divided among groups of replicas. Its caller says where
// each command belongs. A read then goes straight to a replica of its group, and a group that is
// down gets no further commands, which would hold up those of the others.
//
// The writes of one session are executed in the order of their submission, whichever groups they
// concern.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "statemachine/client.h"
#include "statemachine/partition_map.h"

namespace annulus::statemachine {

class PartitionedClient final : public dataplane::Stage {
 public:
  PartitionedClient(const ClientOptions& options, const consensus::Configuration& configuration,
                    dataplane::Transport& transport, CompletionSink& sink);

  Client& client() { return client_; }
  const Client& client() const { return client_; }
  /// It is null while a cluster that was founded with one partition has one group.
  const PartitionMap* map() const { return has_slices_ && !has_places_ ? nullptr : map_; }
  /// Client::has_places(), for a caller that asks before every command.
  bool has_places() const { return has_places_; }

  Result<SessionHandle> open_session(std::uint32_t window, std::uint32_t reply_bytes = 64) {
    return client_.open_session(window, reply_bytes);
  }
  SessionState session_state(SessionHandle session) const { return client_.session_state(session); }
  bool session_ready(SessionHandle session) const { return client_.session_ready(session); }
  void close_session(SessionHandle session, Nanos now) { client_.close_session(session, now); }
  /// `place` is what map() or Client::place_of() says, or any partition if there is no map. The
  /// outcome is kBusy while is_down().
  SubmitOutcome submit(std::uint32_t place, SessionHandle session, std::uint8_t service,
                       std::uint8_t flags, std::uint32_t body_bytes, std::uint64_t tag, Nanos now,
                       std::span<std::byte>& body, Nanos deadline = 0, std::uint32_t stream = 0,
                       std::uint16_t grant = 0) {
    if (is_down(place) && flags != kStaleRead) return SubmitOutcome::kBusy;
    return client_.submit_at(place, session, service, flags, body_bytes, tag, now, body, deadline,
                             stream, grant);
  }
  bool is_down(std::uint32_t place) const { return has_places_ && client_.is_down(place); }
  bool holds_back_write(std::uint32_t /*place*/, SessionHandle session, std::uint32_t stream) {
    return client_.holds_back_write(session, stream);
  }

  void listen(std::uint64_t topic) { client_.listen(topic); }
  void unlisten(std::uint64_t topic) { client_.unlisten(topic); }

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "client"; }
  int wait_descriptor() const override { return client_.wait_descriptor(); }

  void touch_memory() { client_.touch_memory(); }
  std::uint32_t outstanding() const { return client_.outstanding(); }
  std::uint32_t acceptors() const { return client_.acceptors(); }
  /// Its only element is client().
  const std::vector<std::unique_ptr<Client>>& lanes() const { return lanes_; }

 private:
  const PartitionMap* const map_;
  const bool has_slices_;
  std::vector<std::unique_ptr<Client>> lanes_;
  Client& client_;
  bool has_places_ = client_.has_places();
};

}  // namespace annulus::statemachine
