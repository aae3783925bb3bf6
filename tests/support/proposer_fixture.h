// A proposer without a network: what it sends is looked at, who answers is the test.
#pragma once

#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <vector>

#include "consensus/proposer/proposer.h"
#include "consensus/wire/read_messages.h"
#include "dataplane/hash.h"

namespace annulus::support {

using namespace annulus::consensus;

constexpr Nanos kFirst = 20 * kMillisecond;  // Its first timeout, and its slow retry.

/// A transport that carries nothing. The test says what state its links are in.
class LinkStates final : public dataplane::Transport {
 public:
  std::uint32_t receive(Nanos, std::span<dataplane::RxFrame>) override { return 0; }
  void transmit(Nanos, std::span<dataplane::TxFrame>) override {}
  Status join(const Endpoint&) override { return {}; }
  Endpoint endpoint() const override { return own; }
  std::uint32_t frame_bytes_max() const override { return 1'252; }
  dataplane::LinkState link_state(const Endpoint& peer) const override {
    return states.contains(peer) ? states.at(peer) : dataplane::LinkState{};
  }

  Endpoint own;
  std::map<Endpoint, dataplane::LinkState> states;
};

struct Probe {
  Endpoint to;
  std::uint64_t oldest;
  std::uint64_t delivered_below;
  bool operator==(const Probe&) const = default;
};

struct Sent {
  MessageType type;
  Endpoint to;
  std::uint64_t sequence;
  std::uint64_t oldest;
  std::uint16_t fragment;
  bool operator==(const Sent&) const = default;
};

class ProposerTest : public ::testing::Test {
 protected:
  ProposerTest() : pool_(256, 65'536) {
    for (std::uint32_t i = 0; i < 3; ++i) {
      configuration_.acceptors.push_back({NodeId{10 + i}, acceptor(i)});
    }
    for (std::uint32_t i = 0; i < 2; ++i) {
      configuration_.learners.push_back({NodeId{20 + i}, learner(i), kAllPartitions});
    }
    options_.node = NodeId{7};
    options_.epoch = 99;
    options_.window = 8;
    options_.credit_first = 4;
    options_.frame_bytes_max = 1'252;
    options_.retransmit_after = kFirst;
  }

  static Endpoint acceptor(std::uint32_t i) { return {1, static_cast<std::uint16_t>(100 + i)}; }
  static Endpoint learner(std::uint32_t i) { return {1, static_cast<std::uint16_t>(200 + i)}; }

  void start() { proposer_ = std::make_unique<Proposer>(options_, configuration_, &links_); }
  Proposer& proposer() { return *proposer_; }

  void propose(Nanos now, std::uint32_t bytes = 64, std::uint16_t replier = 0) {
    Slice slice = pool_.allocate();
    slice.truncate(bytes);
    const Value value{{NodeId{7}, 99, proposer().next_sequence()},
                      dataplane::hash_bytes(slice.bytes()),
                      kAllPartitions,
                      bytes};
    proposer().propose(value, slice, replier, now, effects_);
  }
  /// The coordinator `from` has received and ordered all values below `received_below`.
  void ack(std::uint32_t from, std::uint64_t received_below, std::uint64_t limit, Nanos now) {
    told(from, 1, from, received_below, limit, now);
  }
  /// `from` says that `coordinator` coordinates, in `round`.
  void told(std::uint32_t from, std::uint64_t round, std::uint32_t coordinator,
            std::uint64_t received_below, std::uint64_t limit, Nanos now,
            std::uint64_t epoch = 99) {
    const Ballot ballot = make_ballot(round, NodeId{10 + coordinator});
    proposer().on_submit_ack(NodeId{10 + from},
                             {epoch, received_below, limit, raw(ballot), received_below}, now);
  }
  /// The first coordinator answers the last probe that sent() has seen.
  void answer_probe(std::uint64_t received_below, std::uint64_t ordered_below, Nanos now) {
    proposer().on_submit_ack(
        NodeId{10},
        {options_.epoch, received_below, ordered_below + 64, raw(make_ballot(1, NodeId{10})),
         ordered_below, probes_.back().delivered_below},
        now);
  }
  void replied(std::uint64_t sequence, Nanos now, std::uint16_t replica = 0) {
    proposer().on_reply(sequence, {replica}, now);
    proposer().on_replied(sequence, now);
  }
  /// Values and queries. Probes are appended to probes_.
  std::vector<Sent> sent() {
    std::vector<Sent> all;
    for (Outgoing& out : effects_.frames()) {
      if (out.type == MessageType::kSubmitProbe) {
        const auto& m = *reinterpret_cast<const SubmitProbe*>(out.message());
        probes_.push_back({out.to, m.oldest, m.delivered_below});
      } else if (out.type == MessageType::kSubmit) {
        const auto& m = *reinterpret_cast<const Submit*>(out.message());
        all.push_back({out.type, out.to, m.value.id.sequence, m.oldest, m.fragment.index});
      } else {
        const auto& m = *reinterpret_cast<const Query*>(out.message());
        all.push_back({out.type, out.to, m.value.id.sequence, 0, m.fragment.index});
      }
    }
    effects_.clear();
    return all;
  }
  std::vector<Sent> poll(Nanos now) {
    proposer().poll(now, effects_);
    return sent();
  }
  /// Polls whenever the proposer asks for it, from `from` until `until`.
  std::vector<Sent> poll_until(Nanos from, Nanos until) {
    std::vector<Sent> all;
    for (Nanos now = from; now <= until;) {
      now = std::max(now + 1, proposer().poll(now, effects_));
      for (const Sent& each : sent()) all.push_back(each);
    }
    return all;
  }
  static Sent submit(std::uint32_t to, std::uint64_t sequence, std::uint64_t oldest) {
    return {MessageType::kSubmit, acceptor(to), sequence, oldest, 0};
  }
  static Sent query(std::uint32_t to, std::uint64_t sequence) {
    return {MessageType::kQuery, learner(to), sequence, 0, 0};
  }
  std::uint64_t count(ProposerCounter which) { return proposer().counters()[which].get(); }

  dataplane::BufferPool pool_;
  Configuration configuration_;
  ProposerOptions options_;
  LinkStates links_;
  std::unique_ptr<Proposer> proposer_;
  Effects effects_;
  std::vector<Probe> probes_;
};

}  // namespace annulus::support
