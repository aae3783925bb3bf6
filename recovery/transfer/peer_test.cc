// Reads from a peer over a link that is slow, pauses or loses chunks.
#include "recovery/transfer/peer.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstring>
#include <deque>
#include <functional>

#include "tests/support/frames.h"

namespace annulus::recovery {
namespace {

using consensus::MessageType;
using consensus::StateChunk;
using consensus::StatePull;

constexpr std::uint32_t kChunkBytes = 1'200;
constexpr std::uint32_t kChunks = 1'000;
constexpr std::uint64_t kReadOffset = 1U << 20U;
constexpr Nanos kStep = 100 * kMicrosecond;

std::byte stored_at(std::uint64_t offset) { return static_cast<std::byte>(offset % 251); }

/// The source answers each pull at once, into the queue of its link.
class PeerTest : public testing::Test {
 protected:
  struct Queued {
    StateChunk chunk;
    std::uint64_t offset;
  };

  PeerTest() {
    // Only the read of the test is served. The index stays pending, so the catalog is not needed.
    const Extent index{.bytes = 8, .kind = ExtentKind::kIndex};
    consensus::StateManifest manifest{
        .lease = 1,
        .chunk_bytes = kChunkBytes,
        .offer = static_cast<std::uint8_t>(consensus::StateOffer::kHere)};
    std::memcpy(manifest.index.data(), &index, sizeof index);
    peer_.want(Peer::Wish{});
    peer_.on_manifest(manifest, now_);
    peer_.start(read_);
  }

  void serve(const StatePull& pull) {
    const bool is_index = pull.offset < kReadOffset && pull.bytes > 1;
    const consensus::Pieces cut{pull.bytes, kChunkBytes};
    for (std::uint32_t i = 0; i < cut.count() && !is_index; ++i) {
      if ((pull.chunks >> i & 1U) == 0) continue;
      const Queued queued{{pull.token, i, cut.size(i)}, pull.offset + cut.offset(i)};
      whole_chunks_sent_ += cut.size(i) == kChunkBytes ? 1 : 0;
      if (!loses_(queued)) link_.push_back(queued);
    }
  }

  void deliver_one() {
    const Queued queued = link_.front();
    link_.pop_front();
    dataplane::Slice payload = pool_.allocate();
    for (std::uint32_t i = 0; i < queued.chunk.bytes; ++i) {
      payload.mutable_data()[i] = stored_at(queued.offset + i);
    }
    payload.truncate(queued.chunk.bytes);
    peer_.on_chunk(frames_.frame(source_, MessageType::kStateChunk, queued.chunk, payload), now_);
  }

  /// Runs until the read ends. The link delivers one frame in each step for which `moves` is true.
  void run(const std::function<bool(Nanos)>& moves) {
    for (; read_->state == Io::State::kPending && now_ < 60 * kSecond; now_ += kStep) {
      peer_.tick(support::endpoint_of(source_), now_, effects_, true);
      for (consensus::Outgoing& out : effects_.frames()) {
        if (out.type != MessageType::kStatePull) continue;
        serve(consensus::message<StatePull>(frames_.carry(source_, out).frame));
      }
      effects_.clear();
      if (!link_.empty() && moves(now_)) deliver_one();
    }
  }

  void expect_complete_read() const {
    ASSERT_EQ(read_->state, Io::State::kDone);
    std::uint64_t offset = kReadOffset;
    EXPECT_TRUE(std::ranges::all_of(read_->data(),
                                    [&](std::byte byte) { return byte == stored_at(offset++); }));
  }

  const consensus::NodeId source_ = support::learner_id(0);
  const statemachine::UnitTable units_{{}};
  const TransferOptions options_;
  dataplane::Counters<ReceiverCounter> counters_;
  dataplane::BufferPool pool_{4, kChunkBytes};
  support::Frames frames_;
  consensus::Effects effects_;
  Peer peer_{units_, options_, counters_};
  const std::shared_ptr<Io> read_ = std::make_shared<Io>(kReadOffset, kChunks* kChunkBytes);
  std::function<bool(const Queued&)> loses_ = [](const Queued&) { return false; };
  std::deque<Queued> link_;
  std::uint32_t whole_chunks_sent_ = 0;
  Nanos now_ = 0;
};

TEST_F(PeerTest, LinkThatPausesAgainAndAgainCarriesEachChunkOnce) {
  run([](Nanos now) { return now % (70 * kMillisecond) < 30 * kStep; });
  expect_complete_read();
  EXPECT_EQ(whole_chunks_sent_, kChunks);
}

TEST_F(PeerTest, LinkThatIsSlowerThanTheTimeoutCarriesEachChunkOnce) {
  run([](Nanos now) { return now % (45 * kMillisecond) == 0; });
  expect_complete_read();
  EXPECT_EQ(whole_chunks_sent_, kChunks);
}

TEST_F(PeerTest, OnlyLostChunksArePulledAgain) {
  std::uint32_t frames = 0;
  std::uint32_t whole_chunks_lost = 0;
  loses_ = [&](const Queued& queued) {
    const bool is_lost = ++frames % 7 == 0;
    whole_chunks_lost += is_lost && queued.chunk.bytes == kChunkBytes ? 1 : 0;
    return is_lost;
  };
  run([](Nanos) { return true; });
  expect_complete_read();
  EXPECT_EQ(whole_chunks_sent_, kChunks + whole_chunks_lost);
}

TEST_F(PeerTest, PeerThatAnswersNothingButProbesIsGivenUp) {
  loses_ = [](const Queued& queued) { return queued.chunk.bytes > 1; };
  run([](Nanos) { return true; });
  EXPECT_EQ(read_->state, Io::State::kLost);
  EXPECT_TRUE(peer_.is_unhelpful());
  EXPECT_LE(now_, options_.peer_silent + kMillisecond);
}

}  // namespace
}  // namespace annulus::recovery
