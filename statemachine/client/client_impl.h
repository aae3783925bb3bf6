// The client's inside: the batch being filled, the values in flight, and their ends. See client.h.
#pragma once

#include <array>
#include <bitset>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <vector>

#include "consensus/membership/membership.h"
#include "consensus/proposer/hint_listener.h"
#include "consensus/proposer/proposer.h"
#include "consensus/proposer/reader.h"
#include "consensus/proposer/reply_fetch.h"
#include "consensus/wire/port.h"
#include "consensus/wire/version_handshake.h"
#include "statemachine/batch/batch_indexer.h"
#include "statemachine/batch/block_arena.h"
#include "statemachine/batch/packed_batch.h"
#include "statemachine/client.h"
#include "statemachine/client/client_sessions.h"
#include "statemachine/client/reply_assembly.h"
#include "statemachine/client/reply_merger.h"

namespace annulus::statemachine {

class Client::Impl {
 public:
  Impl(const ClientOptions& options, const consensus::Configuration& configuration,
       dataplane::Transport& transport, CompletionSink& sink);

  Result<SessionHandle> open_session(std::uint32_t window, std::uint32_t reply_bytes);
  void close_session(SessionHandle handle);
  SessionState session_state(SessionHandle handle) const;
  SubmitOutcome submit(SessionHandle handle, std::uint8_t service, std::uint8_t flags,
                       std::uint32_t body_bytes, std::uint64_t tag, Nanos now,
                       std::span<std::byte>& body, Nanos deadline, std::uint32_t stream);
  dataplane::PollResult poll(Nanos now, std::uint32_t budget);

  consensus::HintListener& listener();
  void touch_memory();
  std::uint32_t outstanding() const { return outstanding_; }
  std::uint32_t acceptors() const {
    return configuration_.epoch == 0 ? 0
                                     : static_cast<std::uint32_t>(configuration_.acceptors.size());
  }
  const std::string& refusal();
  const dataplane::Transport& transport() const { return transport_; }
  const dataplane::Counters<ClientCounter>& counters() const { return counters_; }
  const consensus::Proposer& proposer() const { return proposer_; }
  const dataplane::Counters<consensus::PortCounter>& port_counters() { return port_.counters(); }
  const dataplane::Histogram& latency() const { return latency_; }
  const consensus::Reader* reader() const { return reads_ != nullptr ? &reads_->reader : nullptr; }

 private:
  enum class Kind : std::uint8_t { kCommand, kOpen, kClose, kKeepAlive, kPiece };

  /// A command on its way.
  struct Pending {
    std::uint64_t tag = 0;
    std::uint64_t sequence = 0;  // in its session; 0: it only reads
    Nanos submitted = 0;
    Nanos deadline = 0;
    std::uint32_t session = 0;
    Kind kind{};
    bool done = false;
    bool spared = false;  // once its deadline had passed
    std::uint32_t stream = 0;
  };
  /// A value in flight, or the batch being filled. Its place follows from its sequence.
  struct Batch {
    std::uint64_t sequence = 0;
    std::uint32_t count = 0;
    std::uint32_t left = 0;       // commands not done
    bool reordered = false;       // its commands may have been ordered before, in another value
    Nanos deadline = kNever;      // the earliest of its commands'
    Nanos executed_at = 0;        // first heard of from a replica that did not keep the replies
    Nanos reorder_at = 0;         // it is not ordered again before
    bool asked_again = false;     // reads that no replica answered in time
    bool stale = false;           // reads that may be,
    consensus::Instance from{};   // and what they must show at least
    consensus::Instance as_of{};  // of the last reply; 0: its replica does not tell
    dataplane::Slice bytes;
    std::vector<Pending> commands;       // It never outgrows what was reserved for it.
    std::vector<std::uint32_t> offsets;  // of the commands, in the batch as it was filled

    void reserve(std::uint32_t commands_max) {
      commands.reserve(commands_max);
      offsets.reserve(commands_max);
    }
    void begin(std::uint64_t its_sequence) {
      sequence = its_sequence;
      count = left = 0;
      reordered = false;
      executed_at = reorder_at = 0;
      stale = asked_again = false;
      from = as_of = {};
      deadline = kNever;
    }
  };

  /// A command that fits no value: its pieces go first and, once all were kept, it itself.
  struct Long {
    Pending command;
    std::uint8_t service = 0;
    std::uint32_t bytes = 0;
    std::unique_ptr<std::byte[]> body;
    std::uint32_t sent = 0;  // pieces
    std::uint32_t kept = 0;
    std::uint32_t in_flight = 0;
    Nanos again_at = 0;  // the cluster had no room for it
    Nanos again_after = 0;
  };

  /// A command whose reply is long; see client_fetches.cc.
  struct Fetch {
    Batch batch;  // of this command alone
    ReplyMerger::Command answer;
    /// One for each part of the answer with kOfferedPart. Empty while the command waits for its
    /// retry.
    std::vector<consensus::ReplyFetch> offers;
    std::uint64_t bytes = 0;
    Nanos since = 0;  // when the offers came, or were given up
    bool is_started = false;
  };

  /// What of a stream's commands has no answer yet.
  struct Stream {
    std::uint32_t ordered = 0;
    std::uint32_t by_index = 0;
    std::uint64_t last = 0;      // batch of the latter
    consensus::Instance seen{};  // by it, in answers; kLatest: one did not tell
  };
  /// Batches of reads that take no place in the order; see client_reads.cc.
  struct ReadBatches {
    ReadBatches(const ClientOptions& options, const consensus::Configuration& configuration,
                const dataplane::Transport& transport);
    Batch& at(std::uint64_t sequence) { return batches[consensus::Reader::place_of(sequence)]; }
    void touch_memory() { arena.touch(std::uint64_t{4} << 20); }
    Stream& stream(std::uint32_t number) { return streams[number < streams.size() ? number : 0]; }

    consensus::Reader reader;
    BlockArena arena;
    std::vector<Batch> batches;  // by place
    std::vector<Stream> streams;
    std::uint64_t filling = 0;  // sequence of the batch being filled; 0: none
    std::uint32_t used = 0;     // bytes of it
    Nanos fill_began = 0;
    std::uint16_t replica = consensus::Reader::kNobody;  // whom it must go to
    std::uint64_t awaited = 0;  // by place: answered before the next value is proposed
    bool stale_served = false;  // replicas are known to answer reads that may be stale
  };

  Batch& at(std::uint64_t sequence) { return batches_[sequence & (batches_.size() - 1)]; }
  Batch& filling() { return at(proposer_.next_sequence()); }

  bool begin_batch(std::size_t in_flight_max, Nanos now);
  bool make_room(std::uint32_t bytes, Nanos now);
  Pending* append(const CommandHeader& header, std::span<std::byte>& body) {
    return append(filling(), arena_, used_, header, body);
  }
  static Pending* append(Batch& batch, BlockArena& arena, std::uint32_t& used,
                         const CommandHeader& header, std::span<std::byte>& body);
  bool full(const Batch& batch, std::uint32_t used, std::uint32_t bytes) const;
  bool may_propose() const {
    return proposer_.can_propose() && (reads_ == nullptr || reads_->awaited == 0) &&
           proposer_.link_has_room();
  }
  bool batch_due(Nanos now) const;
  void propose_batch(Nanos now);
  BatchHeader batch_header(std::uint64_t sequence, std::uint32_t count,
                           consensus::PartitionMask mask, std::uint16_t replier) const;

  bool goes_by_index(std::uint8_t flags, std::uint32_t stream, Nanos now) const;
  bool make_read_room(std::uint32_t bytes, std::uint32_t stream, bool stale, Nanos now);
  void note_submitted(std::uint32_t stream, bool by_index);
  void note_ended(std::uint32_t stream, bool by_index);
  void follow_reads(std::uint32_t stream);
  void end_batch(Batch& batch, Nanos now);
  void drop_batch(Batch& batch);
  Nanos send_reads(bool drained, Nanos now);
  void send_read_batch(Nanos now);
  void order_given_up(Nanos now);
  bool ask_stale_again(Nanos now);
  consensus::Instance seen_by(const Batch& batch) const;
  void note_as_of(Batch& batch, const consensus::Received& in);
  void note_seen(const Batch& batch, std::uint32_t stream);

  SubmitOutcome submit_long(std::uint32_t index, std::uint8_t service, std::uint32_t body_bytes,
                            std::uint64_t tag, Nanos now, std::span<std::byte>& body,
                            Nanos deadline, std::uint32_t stream);
  std::uint32_t piece_bytes() const;
  Nanos send_long(Nanos now);
  bool send_pieces(std::uint64_t id, Long& one, Nanos now);
  bool send_gathered(Long& one, Nanos now);
  void on_piece(const Pending& pending, CommandStatus status, Nanos now);
  void forget_long(std::map<std::uint64_t, Long>::iterator at);
  void end_long(std::map<std::uint64_t, Long>::iterator at, CommandStatus status, Nanos now);

  void on_offer(const consensus::Received& in, bool is_awaited, Nanos now);
  void begin_fetch(Batch& batch, std::uint32_t index, ReplyMerger::Command answer, Nanos now);
  void on_chunk(const consensus::Received& in, Nanos now);
  Nanos advance_fetches(Nanos now);
  bool pull(Fetch& fetch, bool is_wanted, Nanos now, Nanos& due);
  void give_up_offers_of(const dataplane::Endpoint& replica);
  void complete_fetch(Fetch& fetch, Nanos now);
  bool retry_fetch(Fetch& fetch, bool is_wanted, Nanos now);

  std::uint32_t receive(Nanos now, std::uint32_t budget, bool& drained);
  void adopt(const consensus::Received& in, Nanos now);
  void on_reply(const consensus::Received& in, Nanos now);
  void take_stream(const consensus::Reply& message, std::span<const std::byte> stream, Nanos now);
  /// Whether a write keeps a session from being taken for idle: see Sequencer::activity_of().
  void note_activity(ClientSession& session, Nanos now) const {
    if (options_.map == nullptr && options_.partitions == consensus::kAllPartitions)
      session.last_write = now;
  }
  static std::uint32_t index_of(const Batch& batch, const Pending& pending) {
    return static_cast<std::uint32_t>(&pending - batch.commands.data());
  }
  bool is_of_others(const ReplyEntry& entry) const;
  bool gather(Batch& batch, const ReplyEntry& entry, std::span<const std::byte> reply,
              std::uint8_t partitions, consensus::Instance as_of, Nanos now);
  void finish(Batch& batch, Pending& pending, CommandStatus status,
              std::span<const std::byte> reply, Nanos now);
  void finish_own(const Pending& pending, CommandStatus status, std::span<const std::byte> reply);
  void hand_over(Nanos now);

  void check_deadlines(Nanos now);
  void expire(Batch& batch, bool stood, Nanos now);
  void check_unanswered(Nanos now);
  bool awaits_replier(const Batch& batch, Nanos now);
  void reorder(Batch& batch, Nanos now);
  void copy_unanswered(const Batch& batch, Nanos now);
  dataplane::Slice unpacked(const Batch& batch);
  CommandHeader renew(const CommandHeader& header, const Pending& pending);
  void send_session_commands(Nanos now);
  bool send_own(std::uint32_t index, Kind kind, std::span<const std::byte> body, Nanos now);
  void keep_sessions_alive(Nanos now);

  const ClientOptions options_;
  dataplane::Transport& transport_;
  CompletionSink& sink_;
  consensus::Configuration configuration_;
  consensus::ConfigurationNews news_;
  BlockArena arena_;                       // before whatever refers to its blocks
  consensus::VersionHandshake handshake_;  // hears why it is refused
  std::string refusal_;
  consensus::Port port_;
  consensus::Proposer proposer_;
  consensus::Effects effects_;
  ClientSessions sessions_;
  ReplyAssembly assembly_;
  BatchIndexer indexer_;
  const std::unique_ptr<ReplyMerger> merger_;          // null: one replica answers
  const std::unique_ptr<ReadBatches> reads_;           // null: all are ordered
  const std::unique_ptr<BatchPacker> packer_;          // null: nothing is compressed
  const std::unique_ptr<BatchUnpacker> unpacker_;      // the same
  std::unique_ptr<consensus::HintListener> listener_;  // null until the first listen()
  std::vector<Batch> batches_;
  std::uint32_t used_ = 0;  // bytes of the batch being filled; 0: none
  Nanos fill_began_ = 0;
  std::map<std::uint64_t, Long> long_;  // by number, which the tags of its pieces are
  std::uint64_t longs_ = 0;             // ever begun
  std::uint64_t long_bytes_ = 0;
  std::list<Fetch> fetches_;
  Nanos fetch_retried_at_ = 0;
  std::vector<Completion> completions_;  // not handed over yet
  std::uint32_t outstanding_ = 0;
  Nanos next_deadline_ = kNever;
  Nanos wake_by_ = kNever;  // as poll() said last
  bool stood_ = false;      // it was called long after that, and deadlines were not looked at since
  Nanos check_unanswered_at_ = 0;
  // Repliers that were waited for in vain, and have said nothing since.
  std::bitset<consensus::kLearnersMax> gone_;
  Nanos keep_alive_at_ = 0;
  std::uint32_t keep_alive_next_ = 0;  // session to look at
  dataplane::Counters<ClientCounter> counters_;
  dataplane::Histogram latency_;
};

}  // namespace annulus::statemachine
