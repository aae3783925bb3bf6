#include "statemachine/client.h"

#include <sys/random.h>

#include <algorithm>
#include <bit>
#include <cstring>
#include <string>

#include "dataplane/hash.h"
#include "statemachine/client/client_impl.h"

namespace annulus::statemachine {

using consensus::Effects;

namespace {

constexpr std::uint32_t kBlockBytes = 1u << 20;

/// Whether each command is answered by replicas of several partitions.
bool gathers(const ClientOptions& options) {
  return options.map != nullptr && options.map->partitions() > 1 &&
         options.partitions == consensus::kAllPartitions && !options.client_server;
}

/// Places for values. Half are for those that are ordered again: answered values keep theirs until
/// the oldest is answered, which may be the very one that waits for a place.
std::uint32_t windows(const ClientOptions& options) {
  return 2 * std::bit_ceil(options.batches_in_flight);
}

ClientOptions complete(ClientOptions options) {
  while (options.epoch == 0) {
    CHECK(getrandom(&options.epoch, sizeof options.epoch, 0) == sizeof options.epoch);
  }
  // Answers of several partitions are put together by what was asked, as it stands in the batch.
  if (gathers(options)) options.compress_from = 0;
  return options;
}

}  // namespace

Client::Impl::Impl(const ClientOptions& options, const consensus::Configuration& configuration,
                   dataplane::Transport& transport, CompletionSink& sink)
    : options_(complete(options)),
      transport_(transport),
      sink_(sink),
      configuration_(configuration),
      arena_(
          static_cast<std::uint32_t>((options_.buffer_bytes + options_.pinned_bytes) / kBlockBytes),
          kBlockBytes),
      port_(transport,
            {.cluster = options_.cluster,
             .ring = options_.ring,
             .node = options_.node,
             .epoch = options_.epoch,
             .handshake = options_.greeter != nullptr ? options_.greeter : &handshake_},
            configuration_, options_.value_bytes_max),
      proposer_({.node = options_.node,
                 .epoch = options_.epoch,
                 .partitions = options_.partitions,
                 .window = windows(options_),
                 .frame_bytes_max = transport.frame_bytes_max(),
                 .retransmit_after = options_.retransmit_after,
                 .client_server = options_.client_server,
                 .divided = gathers(options_)},
                configuration_, &transport),
      sessions_(options_.sessions_max, options_.session_window_max),
      assembly_(16),
      indexer_(options_.routing),
      merger_(gathers(options_) ? std::make_unique<ReplyMerger>(*options_.map) : nullptr),
      reads_(options_.client_server || merger_ != nullptr
                 ? nullptr
                 : std::make_unique<ReadBatches>(options_, configuration_, transport)),
      packer_(options_.compress_from != 0 ? std::make_unique<BatchPacker>(options_.compress_from)
                                          : nullptr),
      unpacker_(options_.compress_from != 0 ? std::make_unique<BatchUnpacker>(1) : nullptr),
      batches_(windows(options_)) {
  CHECK(options_.batch_commands > 0 && options_.batch_commands <= kCommandsPerBatchMax);
  CHECK(options_.value_bytes_max <= kBlockBytes && options_.buffer_bytes >= 4 * kBlockBytes);
  CHECK(options_.value_bytes_max <=
        consensus::kFragmentsMax * consensus::fragment_bytes(transport.frame_bytes_max()));
  for (Batch& batch : batches_) batch.reserve(options_.batch_commands);
  completions_.reserve(kCommandsPerBatchMax);
}

const std::string& Client::Impl::refusal() {
  for (consensus::Heard heard; handshake_.next(heard);) {
    if (heard.discord == consensus::Discord::kNone) continue;
    std::string remedy = secret_remedy(heard.discord);
    if (remedy.empty()) {
      remedy = heard.discord == consensus::Discord::kWireVersion
                   ? "use the client of the cluster's release"
                   : "set ClientOptions::cluster to the 'id' of the cluster's configuration";
    }
    refusal_ =
        dataplane::to_string(heard.from) + " " + to_string(heard, options_.cluster) + ": " + remedy;
  }
  return refusal_;
}

Result<SessionHandle> Client::Impl::open_session(std::uint32_t window, std::uint32_t reply_bytes) {
  if (!std::has_single_bit(window) || window > options_.session_window_max) {
    return Error{"invalid session window " + std::to_string(window) +
                 "; choose a power of two up to " + std::to_string(options_.session_window_max) +
                 " (ClientOptions::session_window_max)"};
  }
  if (reply_bytes > 0xffff) {
    return Error{"a session cannot keep replies of " + std::to_string(reply_bytes) +
                 " bytes; the limit is 65535"};
  }
  std::uint32_t index = 0;
  if (sessions_.open(window, reply_bytes, index) == nullptr) {
    return Error{"all " + std::to_string(sessions_.size()) +
                 " sessions of this client are in use; raise ClientOptions::sessions_max"};
  }
  return SessionHandle{index};
}

SessionState Client::Impl::session_state(SessionHandle handle) const {
  const auto index = static_cast<std::uint32_t>(handle);
  return index < sessions_.size() ? sessions_[index].state : SessionState::kClosed;
}

void Client::Impl::close_session(SessionHandle handle) {
  const auto index = static_cast<std::uint32_t>(handle);
  if (index >= sessions_.size() || sessions_[index].state == SessionState::kClosed) return;
  ClientSession& session = sessions_[index];
  const bool known = session.state == SessionState::kReady;
  session.closing = true;
  if (known) sessions_.ask_for_command(index);  // an opening one is closed once it has its id
  if (session.state != SessionState::kOpening) session.state = SessionState::kClosed;
  if (!known && session.state == SessionState::kClosed) session.id = 0;
  if (!known) sessions_.release_if_done(index);
}

bool Client::Impl::begin_batch(std::size_t in_flight_max, Nanos now) {
  if (proposer_.outstanding() >= in_flight_max) return false;
  if (arena_.room() < options_.value_bytes_max && !arena_.next_block()) return false;
  filling().begin(proposer_.next_sequence());
  used_ = sizeof(BatchHeader);
  fill_began_ = now;
  return true;
}

bool Client::Impl::full(const Batch& batch, std::uint32_t used, std::uint32_t bytes) const {
  const std::uint32_t index =
      index_bytes(batch.count + 1, std::min(batch.count + 1, sessions_.size()));
  return batch.count == options_.batch_commands ||
         used + bytes + index > options_.value_bytes_max || used >= options_.batch_bytes;
}

/// Sees to it that the batch being filled has room for a command of `bytes`, header included.
bool Client::Impl::make_room(std::uint32_t bytes, Nanos now) {
  if (used_ != 0) {
    if (!full(filling(), used_, bytes)) return true;
    if (!may_propose()) return false;
    propose_batch(now);
  }
  return begin_batch(batches_.size() / 2, now);
}

Client::Impl::Pending* Client::Impl::append(Batch& batch, BlockArena& arena, std::uint32_t& used,
                                            const CommandHeader& header,
                                            std::span<std::byte>& body) {
  std::byte* place = arena.at() + used;
  const std::uint32_t bytes = header.bytes;
  std::memcpy(place, &header, sizeof header);
  place += sizeof header;
  if (bytes != 0) std::memset(place + padded(bytes) - 8, 0, 8);
  body = {place, bytes};
  if (batch.count == batch.commands.size()) {
    batch.commands.emplace_back();
    batch.offsets.emplace_back();
  }
  batch.offsets[batch.count] = used;
  used += command_bytes(bytes);
  ++batch.left;
  return &batch.commands[batch.count++];
}

SubmitOutcome Client::Impl::submit(SessionHandle handle, std::uint8_t service, std::uint8_t flags,
                                   std::uint32_t body_bytes, std::uint64_t tag, Nanos now,
                                   std::span<std::byte>& body, Nanos deadline,
                                   std::uint32_t stream) {
  const auto index = static_cast<std::uint32_t>(handle);
  if (index >= sessions_.size() || sessions_[index].state != SessionState::kReady) {
    return SubmitOutcome::kSessionNotReady;
  }
  if (body_bytes > kBodyBytesMax) return SubmitOutcome::kTooLarge;
  ClientSession& session = sessions_[index];
  const bool whole = body_bytes <= whole_body_bytes_max(options_.value_bytes_max);
  const bool stale = whole && (flags & kStaleRead) == kStaleRead;
  const bool by_index = whole && goes_by_index(flags, stream, now);
  // What may be stale has no number in its session: it need not wait for what the order lacks.
  if ((!stale && session.window_full()) || (session.gathering && !(stale && by_index))) {
    counters_[ClientCounter::kSubmitWindowFull].add();
    return SubmitOutcome::kWindowFull;
  }
  if (!whole) {
    return submit_long(index, service, body_bytes, tag, now, body, deadline, stream);
  }
  const std::uint32_t bytes = command_bytes(body_bytes);
  if (!(by_index ? make_read_room(bytes, stream, stale, now) : make_room(bytes, now))) {
    counters_[ClientCounter::kSubmitBusy].add();
    return SubmitOutcome::kBusy;
  }
  CommandHeader header{.bytes = body_bytes, .service = service, .flags = flags};
  std::uint64_t sequence = 0;
  if (stale) {
    ++session.outstanding;
    header.flags = kReadOnly;
  } else if ((flags & kReadOnly) != 0) {
    header.session = session.id;
    header.sequence = session.next;
    const std::uint16_t place = session.read_place(session.next, session.take_read());
    header.acked_distance = by_index ? place | kNoWriteAwaited : place;
  } else {
    header.session = session.id;
    header.sequence = sequence = session.take_sequence();
    header.acked_distance = session.acked_distance(sequence);
    note_activity(session, now);
  }
  Batch& batch = by_index ? reads_->at(reads_->filling) : filling();
  Pending* pending =
      by_index ? append(batch, reads_->arena, reads_->used, header, body) : append(header, body);
  const Nanos due = now + (deadline != 0 ? deadline : options_.deadline);
  *pending = {tag, sequence, now, due, index, Kind::kCommand, false, false, stream};
  if (!by_index) follow_reads(stream);
  note_submitted(stream, by_index);
  batch.deadline = std::min(batch.deadline, due);
  next_deadline_ = std::min(next_deadline_, due);
  ++outstanding_;
  return SubmitOutcome::kAccepted;
}

bool Client::Impl::batch_due(Nanos now) const {
  return used_ != 0 && may_propose() &&
         (proposer_.outstanding() == 0 || now - fill_began_ >= options_.batch_wait);
}

void Client::Impl::propose_batch(Nanos now) {
  Batch& batch = filling();
  if (batch.left == 0) {  // everything in it passed its deadline before it could be sent
    used_ = 0;
    return;
  }
  if (effects_.room() < Effects::kPerStepMax) port_.send(now, effects_);
  const std::uint16_t replier =
      batch.reordered ? proposer_.next_trusted_replier(now) : proposer_.next_replier(now);
  // Session tables are the same everywhere, so that a session's id is.
  const bool sessions =
      std::any_of(batch.commands.begin(), batch.commands.begin() + batch.count,
                  [](const Pending& each) { return each.kind != Kind::kCommand; });
  const consensus::PartitionMask mask = sessions ? consensus::kAllPartitions : options_.partitions;
  // Without a map, the answer of one that has other partitions would not be known for that.
  const auto executes = [this](const consensus::LearnerMember& each) {
    return options_.map != nullptr || each.id == consensus::kNoNode ||
           contains(each.partitions, options_.partitions);
  };
  const bool everybody =
      merger_ != nullptr ||
      (proposer_.suspects(replier) && std::ranges::all_of(configuration_.learners, executes));
  *reinterpret_cast<BatchHeader*>(arena_.at()) =
      batch_header(batch.sequence, batch.count, mask, everybody ? kAnyReplica : replier);
  used_ = indexer_.append_index({arena_.at(), options_.value_bytes_max}, used_);
  if (packer_ != nullptr) {
    const std::uint32_t whole = std::exchange(used_, packer_->pack({arena_.at(), used_}));
    counters_[ClientCounter::kBytesSaved].add(whole - used_);
  }
  batch.bytes = arena_.commit(used_);
  const consensus::Value value{{options_.node, options_.epoch, batch.sequence},
                               dataplane::hash_bytes(batch.bytes.bytes()),
                               mask,
                               used_};
  counters_[ClientCounter::kBatches].add();
  counters_[ClientCounter::kBatchBytes].add(used_);
  counters_[ClientCounter::kCommands].add(batch.count);
  used_ = 0;
  proposer_.propose(value, batch.bytes, replier, now, effects_);
  // The proposer asks the link about a value by the time at which the link was given it.
  port_.send(now, effects_);
}

BatchHeader Client::Impl::batch_header(std::uint64_t sequence, std::uint32_t count,
                                       consensus::PartitionMask mask, std::uint16_t replier) const {
  const dataplane::Endpoint me = transport_.endpoint();
  return {.version = kBatchVersion,
          .count = static_cast<std::uint16_t>(count),
          .proposer = raw(options_.node),
          .epoch = options_.epoch,
          .sequence = sequence,
          .mask = raw(mask),
          .reply_address = me.address,
          .reply_port = me.port,
          .replier = replier};
}

consensus::HintListener& Client::Impl::listener() {
  if (listener_ == nullptr) {
    listener_ = std::make_unique<consensus::HintListener>(configuration_, options_.epoch,
                                                          options_.client_server);
  }
  return *listener_;
}

void Client::Impl::touch_memory() {
  arena_.touch(options_.buffer_bytes);
  if (options_.reads == Reads::kIndex && reads_ != nullptr) reads_->touch_memory();
}

dataplane::PollResult Client::Impl::poll(Nanos now, std::uint32_t budget) {
  bool drained = false;
  stood_ |= consensus::stood_still(wake_by_, now);
  const std::uint32_t work = receive(now, budget, drained);
  Nanos due = now;
  if (drained) {
    // An answer that is already here must stop a timer, not follow it.
    due = proposer_.poll(now, effects_);
    check_deadlines(now);
    check_unanswered(now);
    keep_sessions_alive(now);
  }
  if (listener_ != nullptr) {
    if (effects_.room() < Effects::kPerStepMax) port_.send(now, effects_);
    due = std::min(due, listener_->poll(now, effects_));
  }
  if (!fetches_.empty()) due = std::min(due, advance_fetches(now));
  if (!long_.empty()) due = std::min(due, send_long(now));
  if (reads_ != nullptr) due = std::min(due, send_reads(drained, now));
  if (sessions_.any_asked()) send_session_commands(now);
  if (batch_due(now)) propose_batch(now);
  port_.send(now, effects_);
  dataplane::PollResult turn = port_.finish_turn(now, {work, due});
  if (used_ != 0 && may_propose()) due = std::min(due, fill_began_ + options_.batch_wait);
  wake_by_ = std::min({due, next_deadline_, keep_alive_at_});
  turn.deadline = std::min(turn.deadline, wake_by_);
  return turn;
}

Client::Client(const ClientOptions& options, const consensus::Configuration& configuration,
               dataplane::Transport& transport, CompletionSink& sink)
    : impl_(std::make_unique<Impl>(options, configuration, transport, sink)) {}
Client::~Client() = default;

Result<SessionHandle> Client::open_session(std::uint32_t window, std::uint32_t reply_bytes) {
  return impl_->open_session(window, reply_bytes);
}
SessionState Client::session_state(SessionHandle session) const {
  return impl_->session_state(session);
}
void Client::close_session(SessionHandle session, Nanos) { impl_->close_session(session); }
SubmitOutcome Client::submit(SessionHandle session, std::uint8_t service, std::uint8_t flags,
                             std::uint32_t body_bytes, std::uint64_t tag, Nanos now,
                             std::span<std::byte>& body, Nanos deadline, std::uint32_t stream) {
  return impl_->submit(session, service, flags, body_bytes, tag, now, body, deadline, stream);
}
void Client::listen(std::uint64_t topic) { impl_->listener().listen(topic); }
void Client::unlisten(std::uint64_t topic) { impl_->listener().unlisten(topic); }
dataplane::PollResult Client::poll(Nanos now, std::uint32_t budget) {
  return impl_->poll(now, budget);
}
int Client::wait_descriptor() const { return impl_->transport().wait_descriptor(); }
void Client::touch_memory() { impl_->touch_memory(); }
const std::string& Client::refusal() { return impl_->refusal(); }
std::uint32_t Client::outstanding() const { return impl_->outstanding(); }
std::uint32_t Client::acceptors() const { return impl_->acceptors(); }
const dataplane::Counters<ClientCounter>& Client::counters() const { return impl_->counters(); }
const dataplane::Counters<consensus::ProposerCounter>& Client::proposer_counters() const {
  return impl_->proposer().counters();
}
const dataplane::Counters<consensus::PortCounter>& Client::port_counters() const {
  return impl_->port_counters();
}
const dataplane::Histogram& Client::latency() const { return impl_->latency(); }
void Client::add_counters(dataplane::Registry& registry, const std::string& node) {
  registry.add(node, "stage.client", stage_counters());
  registry.add(node, "client", counters());
  registry.add(node, "proposer", proposer_counters());
  registry.add(node, "port", port_counters());
  impl_->transport().register_counters(registry, node);
  registry.add(node, "command_ns", latency());
  if (impl_->reader() != nullptr) registry.add(node, "reader", impl_->reader()->counters());
}

}  // namespace annulus::statemachine

namespace annulus::dataplane {

template <>
const std::array<const char*, static_cast<std::size_t>(statemachine::ClientCounter::kCount)>
    CounterNames<statemachine::ClientCounter>::names = {"commands",
                                                        "completions",
                                                        "outcome_unknown",
                                                        "batches",
                                                        "batch_bytes",
                                                        "reordered",
                                                        "keep_alives",
                                                        "submit_busy",
                                                        "submit_window_full",
                                                        "reply_streams",
                                                        "reply_drop_unknown",
                                                        "reply_drop_malformed",
                                                        "reply_drop_no_buffer",
                                                        "reply_drop_unwanted",
                                                        "message_drop_unwanted",
                                                        "long_commands",
                                                        "pieces",
                                                        "bytes_saved",
                                                        "reads_by_index",
                                                        "reads_reordered",
                                                        "stale_reads",
                                                        "replies_fetched",
                                                        "fetches_retried"};

}  // namespace annulus::dataplane
