#include "statemachine/client.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "consensus/latency.h"
#include "consensus/membership/membership.h"
#include "consensus/proposer/client_role.h"
#include "consensus/proposer/hint_listener.h"
#include "consensus/proposer/order_watch.h"
#include "dataplane/counter_names.h"
#include "dataplane/random_epoch.h"
#include "statemachine/client/batch_timeouts.h"
#include "statemachine/client/read_dispatcher.h"

namespace annulus::statemachine {
namespace {

ClientOptions with_epoch(ClientOptions options) {
  if (options.epoch == 0) options.epoch = dataplane::random_epoch();
  return options;
}

/// Returns null unless a command may be answered by several groups of replicas.
std::unique_ptr<ReplyMerger> make_merger(const ClientOptions& options) {
  return GroupView::is_needed_for(options) ? std::make_unique<ReplyMerger>(*options.map) : nullptr;
}

}  // namespace

/// Owns the parts of a client, and gives them the frames that arrive. A part refers only to parts
/// that are declared before it.
class Client::Impl {
 public:
  std::uint32_t receive(Nanos now, std::uint32_t budget, bool& drained) {
    std::uint32_t work = 0;
    while (work < budget && !drained) {
      const std::span<consensus::Received> burst = context.port.receive(now);
      for (const consensus::Received& in : burst) on_frame(in, now);
      work += static_cast<std::uint32_t>(burst.size());
      consensus::Port::release(burst);
      drained = burst.size() < consensus::Port::kBurst;
    }
    return work;
  }

  void on_frame(const consensus::Received& in, Nanos now) {
    using consensus::MessageType;
    context.reserve_effects(now);
    news.on_frame(in, context.configuration, false, now, context.effects);
    const consensus::NodeId from{in.frame.header->sender.get()};
    if (in.type == MessageType::kReply || in.type == MessageType::kStaleReply) {
      replies.on_reply(in, now);
    } else if (in.type == MessageType::kReplyChunk) {
      fetcher.on_chunk(in, now);
    } else if (in.type == MessageType::kQueryDone) {
      const auto& value = consensus::message<consensus::QueryDone>(in.frame).value;
      if (value.epoch != context.options.epoch) return;
      sender.proposer().on_query_done(value.sequence, from, now);
    } else if (in.type == MessageType::kConfiguration) {
      consensus::Configuration other = consensus::decode(in.frame.message, context.configuration);
      if (other.epoch <= context.configuration.epoch) return;
      std::swap(context.configuration, other);
      context.groups.on_configuration();
      sender.positioned().choose_replica();  // A sink may submit before the next poll.
      sender.proposer().on_configuration(other, now);
      sender.reads().reader().on_configuration();
      for (consensus::ClientRole* const role : roles) role->on_configuration(context.configuration);
    } else if (in.type == MessageType::kSubmitAck) {
      const auto& ack = consensus::message<consensus::SubmitAck>(in.frame);
      sender.proposer().on_submit_ack(from, ack, now);
      if (order_watch && ack.epoch == context.options.epoch) order_watch->on_ack(from, ack);
    } else if (in.type == MessageType::kHints && listener != nullptr) {
      const auto& hints = consensus::message<consensus::Hints>(in.frame);
      context.sink.on_hints(listener->on_hints(from, hints), now);
    } else if (std::ranges::any_of(roles, [&](auto* role) { return role->is_malformed(in); })) {
      context.port.counters()[consensus::PortCounter::kDropBadMessage].add();
    } else if (std::ranges::none_of(roles, [&](auto* role) { return role->on_frame(in); }) &&
               in.type != MessageType::kBeacon && in.type != MessageType::kPull) {
      // Proxies without a Sentinel get beacons too, and a node asks any sender for newer members.
      context.count(ClientCounter::kMessageDropUnwanted);
    }
  }

  /// Returns when to call it again.
  Nanos poll_watches(Nanos now) {
    context.reserve_effects(now);
    Nanos due = kNever;
    if (order_watch) due = order_watch->poll(sender.proposer().idle_probe(), now, context.effects);
    for (consensus::ClientRole* const role : roles) {
      context.reserve_effects(now);
      due = std::min(due, role->poll(now, context.effects));
    }
    return due;
  }

  /// Other groups do not execute a read that asks one group about itself.
  consensus::PartitionMask partitions_for(std::uint32_t place, std::uint8_t flags) const {
    const bool is_for_one = place >= PartitionMap::answered_by(0) && (flags & kReadOnly) != 0 &&
                            context.groups.is_divided();
    return is_for_one ? context.groups.group_at(place) : consensus::kAllPartitions;
  }

  SubmitOutcome refuse(SubmitOutcome outcome) {
    context.count(outcome == SubmitOutcome::kBusy ? ClientCounter::kSubmitBusy
                                                  : ClientCounter::kSubmitWindowFull);
    return outcome;
  }

  consensus::HintListener& hint_listener() {
    if (listener == nullptr) {
      listener = std::make_unique<consensus::HintListener>(
          context.configuration, context.options.epoch, context.options.client_server);
    }
    return *listener;
  }

  ClientContext context;
  ClientSessions sessions{context};
  ReadQueues queues{context};
  BatchSender sender{context, sessions.all(), queues};
  CompletionQueue completions{context, sessions, sender, queues};
  ReadDispatcher dispatcher{context, queues, sender, completions};
  LongCommandSender long_commands{context, sessions, sender, completions};
  LongReplyFetcher fetcher{context, sender, completions, queues};
  ReplyCollector replies{context, sender, completions, long_commands, fetcher};
  BatchTimeouts timeouts{context, sender, completions, replies};
  std::unique_ptr<consensus::HintListener> listener{};  // It is null until the first listen().
  std::optional<consensus::OrderWatch> order_watch{};
  std::vector<consensus::ClientRole*> roles{};
  consensus::ConfigurationNews news{};
  std::string refusal{};
  Nanos wake_by = kNever;   // as poll() returned last
  bool was_paused = false;  // A poll() came long after that, and deadlines are yet to be checked.
};

Client::Client(const ClientOptions& options, const consensus::Configuration& configuration,
               dataplane::Transport& transport, CompletionSink& sink)
    : impl_(new Impl{{with_epoch(options), configuration, transport, sink, make_merger(options)}}) {
}
Client::~Client() = default;

SubmitOutcome Client::submit(SessionHandle handle, std::uint8_t service, std::uint8_t flags,
                             std::uint32_t body_bytes, std::uint64_t tag, Nanos now,
                             std::span<std::byte>& body, Nanos deadline, std::uint32_t stream) {
  return submit_at(PartitionMap::kSeveral, handle, service, flags, body_bytes, tag, now, body,
                   deadline, stream);
}

SubmitOutcome Client::submit_at(std::uint32_t place, SessionHandle handle, std::uint8_t service,
                                std::uint8_t flags, std::uint32_t body_bytes, std::uint64_t tag,
                                Nanos now, std::span<std::byte>& body, Nanos deadline,
                                std::uint32_t stream) {
  Impl& self = *impl_;
  if (self.sessions.state(handle) != SessionState::kReady) return SubmitOutcome::kSessionNotReady;
  if (body_bytes > kBodyBytesMax) return SubmitOutcome::kTooLarge;
  ClientSession& session = self.sessions[raw(handle)];
  ReadBatches& reads = self.sender.reads();
  const bool is_long = body_bytes > whole_body_bytes_max(self.context.options.value_bytes_max);
  const Nanos due = now + (deadline != 0 ? deadline : self.context.options.deadline);
  PendingCommand command{tag, 0, now, due, raw(handle), stream};
  command.place = static_cast<std::uint8_t>(place);
  const bool keeps_order = self.queues.is_ordered(stream);
  if (keeps_order && !is_long && (flags & kReadOnly) != 0) {
    if (self.queues.is_full()) return self.refuse(SubmitOutcome::kBusy);
    self.completions.on_submitted();
    body = self.queues.add(command, service, flags, body_bytes);
    self.dispatcher.on_read(stream);
    return SubmitOutcome::kAccepted;
  }
  const bool is_stale = !is_long && (flags & kStaleRead) == kStaleRead;
  const bool is_ordered = is_long || !reads.serves(flags, place, now) || reads.has_ordered(stream);
  // A read that may be stale has no number in its session, so it need not wait for the window.
  if ((!is_stale && session.window_full()) || (session.sends_pieces && (!is_stale || is_ordered)) ||
      (keeps_order && self.dispatcher.holds_back_write(stream, handle, is_long))) {
    return self.refuse(SubmitOutcome::kWindowFull);
  }
  const std::uint32_t bytes = command_bytes(body_bytes);
  const bool has_room = is_long       ? self.long_commands.has_room_for(body_bytes)
                        : keeps_order ? self.dispatcher.make_room(stream, bytes, now)
                        : is_ordered
                            ? self.sender.make_room(bytes, now, self.partitions_for(place, flags))
                            : reads.admit(bytes, command, is_stale, now);
  if (!has_room) return self.refuse(SubmitOutcome::kBusy);

  CommandHeader header{.bytes = body_bytes, .service = service, .flags = flags};
  if (is_stale || flags == kOrderedRead) header.flags = kReadOnly;
  if (is_stale) {
    ++session.outstanding;
  } else if (!is_long && (flags & kReadOnly) != 0) {
    header.session = session.id;
    header.sequence = session.next;
    header.acked_distance = session.take_read() | (is_ordered ? 0 : kNoWriteAwaited);
  } else {
    header.session = session.id;
    header.sequence = command.sequence = self.sessions.take_sequence(session, now);
    header.acked_distance = session.acked_distance(command.sequence);
  }
  self.completions.on_submitted();
  if (is_ordered) reads.on_ordered_submitted(stream);
  if (is_long) {
    body = self.long_commands.add(command, service, body_bytes);
  } else {
    if (is_ordered && !keeps_order) reads.await_reads_of(stream);
    body = (is_ordered ? self.sender.builder() : reads.builder()).append(header, command);
  }
  if (keeps_order) self.dispatcher.on_write(command, is_long);
  return SubmitOutcome::kAccepted;
}

bool Client::holds_back_write(SessionHandle session, std::uint32_t stream) const {
  return impl_->queues.is_ordered(stream) &&
         impl_->dispatcher.holds_back_write(stream, session, false);
}

std::uint32_t Client::place_of(std::uint8_t service, std::span<const std::byte> body) const {
  return impl_->context.groups.place_of(service, body);
}

bool Client::has_places() const { return impl_->context.groups.has_places(); }

consensus::PartitionMask Client::group_starts() const { return impl_->context.groups.starts(); }

bool Client::has_heard_group_at(std::uint32_t partition) const {
  return impl_->context.groups.has_heard_group_at(partition);
}

bool Client::is_down(std::uint32_t place) const {
  const GroupView& view = impl_->context.groups;
  return place != PartitionMap::kAnyGroup && intersects(view.down(), view.group_at(place));
}

std::uint16_t Client::feature_level() const {
  return impl_->context.configuration.versions.level();
}

dataplane::PollResult Client::poll(Nanos now, std::uint32_t budget) {
  Impl& self = *impl_;
  ClientContext& context = self.context;
  bool drained = false;
  self.was_paused |= consensus::stood_still(self.wake_by, now);
  const std::uint32_t work = self.receive(now, budget, drained);
  Nanos due = now;
  if (drained) {
    // An answer that is already here must stop a timer, not follow it.
    due = self.sender.proposer().poll(now, context.effects);
    self.timeouts.expire_commands(std::exchange(self.was_paused, false), now);
    if (context.next_tag_rules && self.fetcher.empty()) self.sender.switch_tag_rules(now);
    self.timeouts.retry_unanswered(now);
    self.sessions.send_keep_alives(self.sender, now);
    if (is_down(PartitionMap::kSeveral)) self.sessions.probe_groups(now);
  }
  due = std::min(due, self.poll_watches(now));
  if (self.listener != nullptr) {
    context.reserve_effects(now);
    due = std::min(due, self.listener->poll(now, context.effects));
  }
  if (!self.fetcher.empty()) due = std::min(due, self.fetcher.poll(now));
  if (!self.long_commands.empty()) due = std::min(due, self.long_commands.poll(now));
  due = std::min(due, self.dispatcher.poll(now));
  due = std::min(due, self.sender.poll_reads(drained, now));
  self.sessions.send_requests(self.sender, now);
  self.sender.propose_if_due(now);
  context.send_effects(now);
  dataplane::PollResult turn = context.port.finish_turn(now, {work, due});
  self.wake_by = std::min({due, self.sender.due_at(), context.next_deadline,
                           self.queues.next_deadline(), self.sessions.keep_alive_at()});
  turn.deadline = std::min(turn.deadline, self.wake_by);
  if (!context.options.local_replicas.empty() && outstanding() != 0 && wait_descriptor() >= 0) {
    turn.deadline = std::min(turn.deadline, now + consensus::LocalReads::kLookEvery);
  }
  return turn;
}

const std::string& Client::refusal() {
  for (consensus::Heard heard; impl_->context.handshake.next(heard);) {
    if (heard.discord == consensus::Discord::kNone) continue;
    std::string remedy = secret_remedy(heard.discord);
    if (remedy.empty()) {
      remedy = heard.discord == consensus::Discord::kWireVersion
                   ? "use the client of the cluster's release"
                   : "set ClientOptions::cluster to the 'id' of the cluster's configuration";
    }
    impl_->refusal = dataplane::to_string(heard.from) + " " +
                     to_string(heard, impl_->context.options.cluster) + ": " + remedy;
  }
  return impl_->refusal;
}

void Client::touch_memory() {
  ReadBatches& reads = impl_->sender.reads();
  impl_->sender.builder().touch_memory(impl_->context.options.buffer_bytes);
  if (impl_->context.options.reads == Reads::kIndex && reads.is_enabled()) {
    reads.builder().touch_memory(std::uint64_t{4} << 20);
  }
}

Result<SessionHandle> Client::open_session(std::uint32_t window, std::uint32_t reply_bytes) {
  return impl_->sessions.open(window, reply_bytes);
}
SessionState Client::session_state(SessionHandle session) const {
  return impl_->sessions.state(session);
}
void Client::close_session(SessionHandle session, Nanos) { impl_->sessions.close(session); }
void Client::listen(std::uint64_t topic) { impl_->hint_listener().listen(topic); }
void Client::unlisten(std::uint64_t topic) { impl_->hint_listener().unlisten(topic); }
const consensus::OrderWatch& Client::order_watch() {
  auto& watch = impl_->order_watch;
  return watch ? *watch : watch.emplace(impl_->context.configuration);
}
void Client::attach(consensus::ClientRole& role) {
  impl_->roles.push_back(&role);
  role.on_configuration(impl_->context.configuration);
}
int Client::wait_descriptor() const { return impl_->context.transport.wait_descriptor(); }
std::uint32_t Client::outstanding() const { return impl_->completions.outstanding(); }
std::uint32_t Client::acceptors() const {
  const consensus::Configuration& configuration = impl_->context.configuration;
  return configuration.epoch == 0 ? 0 : static_cast<std::uint32_t>(configuration.acceptors.size());
}
const dataplane::Counters<ClientCounter>& Client::counters() const {
  return impl_->context.counters;
}
const dataplane::Counters<consensus::ProposerCounter>& Client::proposer_counters() const {
  return impl_->sender.proposer().counters();
}
const dataplane::Counters<consensus::PortCounter>& Client::port_counters() const {
  return impl_->context.port.counters();
}
const dataplane::Histogram& Client::latency() const { return impl_->completions.latency(); }
void Client::add_counters(dataplane::Registry& registry, const std::string& node) {
  registry.add(node, "stage.client", stage_counters());
  registry.add(node, "client", counters());
  registry.add(node, "proposer", proposer_counters());
  registry.add(node, "port", port_counters());
  impl_->context.transport.register_counters(registry, node);
  registry.add(node, "command_ns", latency());
  ReadBatches& reads = impl_->sender.reads();
  if (reads.is_enabled()) registry.add(node, "reader", reads.reader().counters());
}

}  // namespace annulus::statemachine

COUNTER_NAMES(statemachine::ClientCounter, "commands", "completions", "outcome_unknown", "batches",
              "batch_bytes", "reordered", "keep_alives", "submit_busy", "submit_window_full",
              "reply_streams", "reply_drop_unknown", "reply_drop_malformed", "reply_drop_no_buffer",
              "reply_drop_unwanted", "message_drop_unwanted", "long_commands", "pieces",
              "bytes_saved", "reads_by_index", "reads_reordered", "stale_reads", "replies_fetched",
              "fetches_retried", "reads_positioned", "reads_repeated", "positions_lost",
              "reads_carried");
