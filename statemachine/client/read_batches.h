// A client's batches of reads that are not ordered, each of which goes to one replica.
// ReadDispatcher keeps their order. In a stream with ClientOptions::reorders_reads, a read goes
// this way only while the stream has no ordered command in flight, and an ordered batch waits for
// the earlier reads of its commands' streams.
#pragma once

#include <array>
#include <bit>
#include <cstdint>
#include <memory>
#include <vector>

#include "consensus/membership/membership.h"
#include "consensus/proposer/reader.h"
#include "statemachine/client/batch_builder.h"

namespace annulus::statemachine {

/// Reads that may be stale have batches of their own. Such a batch names the newest instance that
/// its streams have seen, so that no answer shows an older state. If nothing can be ordered,
/// replicas are asked in turn until one answers.
class ReadBatches {
 public:
  /// How soon batches that nobody answered are looked at again.
  static constexpr Nanos kRetryAfter = 100 * kMicrosecond;

  explicit ReadBatches(ClientContext& context);

  /// All reads are ordered without replication.
  bool is_enabled() const { return !context_.options.client_server; }
  consensus::Reader& reader() { return reader_; }
  /// The builder in which admit() has last made room.
  BatchBuilder& builder() { return admitted_->builder; }
  bool is_filling(const PendingBatch& batch) const;
  PendingBatch& at(std::uint64_t sequence) { return batches_[reader_.place_of(sequence)]; }
  /// The first of a set of batches such as Reader::given_up(), which has a bit for each.
  PendingBatch& first_of(std::uint64_t set) { return batches_[std::countr_zero(set)]; }

  /// Whether commands with these flags and this place can go this way now.
  bool serves(std::uint8_t flags, std::uint32_t place, Nanos now) const;
  bool has_ordered(std::uint32_t stream) { return stream_at(stream).ordered != 0; }
  /// Makes room in builder() for a read of `bytes`, which the caller then has to append.
  bool admit(std::uint32_t bytes, const PendingCommand& read, bool stale, Nanos now);

  void on_ordered_submitted(std::uint32_t stream) { ++stream_at(stream).ordered; }
  void prefetch(std::uint32_t stream) { dataplane::prefetch_to_write(&stream_at(stream)); }
  void on_ended(std::uint32_t stream, bool was_ordered) {
    --(was_ordered ? stream_at(stream).ordered : stream_at(stream).unordered);
  }
  /// Notes the instance that a reply to any batch is as of.
  void on_reply(PendingBatch& batch, const consensus::Received& in);
  /// Notes what the stream has seen in the answer to a command of any batch.
  void on_answered(const PendingBatch& batch, std::uint32_t stream);

  /// The instances of a cluster that was founded anew start again.
  void forget_positions() {
    for (Stream& each : streams_) each.seen = {};
  }

  /// Makes the next ordered batch wait for the stream's reads.
  void await_reads_of(std::uint32_t stream);
  void stop_awaiting(std::uint64_t set) { awaited_ &= ~set; }
  bool is_awaited() const { return awaited_ != 0; }

  /// Sends what is due, and returns when to be called again. Timers run only if `drained`.
  Nanos poll(bool drained, Nanos now);
  void end(PendingBatch& batch, Nanos now);
  void drop(PendingBatch& batch);
  /// Has the batch's unanswered reads ordered, so that they reach all groups.
  void on_misrouted(PendingBatch& batch);

 private:
  struct Stream {
    std::uint32_t ordered = 0;    // commands without an answer
    std::uint32_t unordered = 0;  // reads without an answer
    consensus::Instance seen{};   // It is kLatest if an answer did not name its instance.
  };

  /// Fills the batches for one group of replicas.
  struct Destination {
    Destination(ClientContext& context, std::size_t streams);

    BatchBuilder builder;
    std::vector<std::uint64_t> last_batches;  // by stream: that of its latest unordered read
    std::uint16_t replica = consensus::Reader::kNobody;  // The batch being filled must go there.
  };

  std::uint32_t index_of(std::uint32_t stream) const {
    return stream < streams_.size() ? stream : 0;
  }
  Stream& stream_at(std::uint32_t stream) { return streams_[index_of(stream)]; }
  /// The sessions share what stream 0 has seen.
  consensus::Instance& seen_in(std::uint32_t stream) {
    return streams_[context_.name_of(stream)].seen;
  }
  Destination& destination_of(consensus::PartitionMask group);
  void send(Destination& destination, Nanos now);
  bool ask_stale_again(Nanos now);
  void ask_for_members(Nanos now);
  consensus::Instance seen_by(const PendingBatch& batch);

  ClientContext& context_;
  consensus::Reader reader_;
  std::vector<PendingBatch> batches_;
  std::vector<Stream> streams_;
  consensus::ConfigurationNews news_;
  std::size_t acceptor_asked_ = 0;
  std::vector<std::unique_ptr<Destination>> destinations_;
  std::array<Destination*, kPartitionsMax> by_first_partition_{};
  Destination* admitted_ = nullptr;
  std::uint64_t awaited_ = 0;  // These batches must be answered before the next proposal.
  bool stale_served_ = false;  // The replicas are known to answer reads that may be stale.
};

}  // namespace annulus::statemachine
