// Lets a client use the endpoint and the core of a replica's learner, so that it needs no port, no
// device queue and no place in the core plan. The learner uses this as its transport. Frames of the
// types that only clients receive go to the client, which is polled when the learner ends a turn.
#pragma once

#include <string>
#include <vector>

#include "dataplane/stage.h"
#include "dataplane/transport.h"

namespace annulus::tools {

class SharedEndpoint final : public dataplane::Transport {
 public:
  /// `transport` outlives it, and it outlives the replica and the client.
  explicit SharedEndpoint(dataplane::Transport& transport);

  dataplane::Transport& client_transport() { return client_side_; }
  /// Call it before the learner's first turn.
  void set_client(dataplane::Stage& client) { client_ = &client; }

  std::uint32_t receive(Nanos now, std::span<dataplane::RxFrame> frames) override;
  void transmit(Nanos now, std::span<dataplane::TxFrame> frames) override;
  Nanos flush(Nanos now) override;

  bool transmit_queue_full() const override { return wire_.transmit_queue_full(); }
  std::uint32_t receive_queue_frames() const override { return wire_.receive_queue_frames(); }
  bool authenticates() const override { return wire_.authenticates(); }
  dataplane::LinkState link_state(const dataplane::Endpoint& peer) const override {
    return wire_.link_state(peer);
  }
  bool set_group(const dataplane::ReceiverGroup& group) override { return wire_.set_group(group); }
  Status join(const dataplane::Endpoint& group) override { return wire_.join(group); }
  void mute_groups(bool muted) override { wire_.mute_groups(muted); }
  dataplane::Endpoint endpoint() const override { return wire_.endpoint(); }
  std::uint32_t frame_bytes_max() const override { return wire_.frame_bytes_max(); }
  int wait_descriptor() const override { return wire_.wait_descriptor(); }
  void register_counters(dataplane::Registry& registry, const std::string& node) const override {
    wire_.register_counters(registry, node);
  }

 private:
  /// Holds the frames for one of the two. It drops what does not fit, as a network does.
  class Inbox {
   public:
    Inbox();
    bool empty() const { return frames_.empty(); }
    void add(const dataplane::RxFrame& frame);
    /// Keeps the frames that are addressed to the endpoint of `wire`, and transmits the others.
    void divert(dataplane::Transport& wire, Nanos now, std::span<dataplane::TxFrame> frames);
    std::uint32_t take(std::span<dataplane::RxFrame> frames);

   private:
    dataplane::BufferPool copies_;
    std::vector<dataplane::RxFrame> frames_;
  };

  class ClientSide final : public dataplane::Transport {
   public:
    ClientSide(dataplane::Transport& wire, Inbox& own, Inbox& other)
        : wire_(wire), own_(own), other_(other) {}
    std::uint32_t receive(Nanos /*now*/, std::span<dataplane::RxFrame> frames) override {
      return own_.take(frames);
    }
    void transmit(Nanos now, std::span<dataplane::TxFrame> frames) override;
    Status join(const dataplane::Endpoint& group) override { return wire_.join(group); }
    dataplane::Endpoint endpoint() const override { return wire_.endpoint(); }
    std::uint32_t frame_bytes_max() const override { return wire_.frame_bytes_max(); }
    dataplane::LinkState link_state(const dataplane::Endpoint& peer) const override {
      return wire_.link_state(peer);
    }

   private:
    dataplane::Transport& wire_;
    Inbox& own_;
    Inbox& other_;
  };

  dataplane::Transport& wire_;
  Inbox for_replica_;
  Inbox for_client_;
  ClientSide client_side_{wire_, for_client_, for_replica_};
  dataplane::Stage* client_ = nullptr;
  Nanos client_due_at_ = 0;
};

}  // namespace annulus::tools
