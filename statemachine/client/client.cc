#include "statemachine/client.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "consensus/latency.h"
#include "consensus/membership/membership.h"
#include "consensus/proposer/client_role.h"
#include "consensus/proposer/founding_watch.h"
#include "consensus/proposer/hint_listener.h"
#include "consensus/proposer/order_watch.h"
#include "dataplane/counter_names.h"
#include "dataplane/random_epoch.h"
#include "statemachine/client/batch_timeouts.h"
#include "statemachine/client/client_reports.h"
#include "statemachine/client/command_sequencer.h"
#include "statemachine/client/fork_guard.h"

namespace annulus::statemachine {
namespace {

constexpr const char* kInheritedClient =
    "this client belongs to the process that called fork(); make a new client in the child";
constexpr std::uint32_t kTaskWindow = 256;

ClientOptions with_epoch(ClientOptions options) {
  if (options.epoch == 0) options.epoch = dataplane::random_epoch();
  return options;
}

/// The client does not see the body of a command before it has admitted it. Stale reads are apart,
/// because they are answered while all other commands wait for a majority.
std::uint16_t kind_of(std::uint8_t service, std::uint8_t flags) {
  const std::uint32_t access = flags == 0 ? 0 : flags == kStaleRead ? 1 : 2;
  return static_cast<std::uint16_t>(1 + 3 * service + access);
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
      for (const consensus::Received& in : burst) {
        if (is_of_own_cluster(in, now)) on_frame(in, now);
      }
      work += static_cast<std::uint32_t>(burst.size());
      consensus::Port::release(burst);
      drained = burst.size() < consensus::Port::kBurst;
    }
    return work;
  }

  bool is_of_own_cluster(const consensus::Received& in, Nanos now) {
    using Verdict = consensus::FoundingWatch::Verdict;
    const Verdict verdict = founding.judge(in, now);
    if (verdict == Verdict::kAccept) [[likely]] {
      return true;
    }
    // A client without any reply has only heard a stray server first, and its sink has lost
    // nothing.
    const bool has_replies = context.counters[ClientCounter::kReplyStreams].get() != 0;
    if (verdict == Verdict::kReplaced && (!has_replies || context.sink.follows_new_cluster())) {
      follow_new_cluster();
      return true;
    }
    context.port.counters()[consensus::PortCounter::kDropOtherFounding].add();
    return false;
  }

  /// Drops what the client has learned from the cluster before. At epoch 0, it asks for the
  /// members.
  void follow_new_cluster() {
    founding.follow_replacement();
    context.configuration.epoch = 0;
    sender.proposer().forget_ballots();
    sender.reads().forget_positions();
    queues.forget_positions();
    for (ClientSession& session : sessions.all()) session.mark_expired();
  }

  void on_frame(const consensus::Received& in, Nanos now) {
    using consensus::MessageType;
    context.reserve_effects(now);
    news.on_frame(in, context.configuration, false, now, context.effects);
    const consensus::NodeId from{in.frame.header->sender.get()};
    if (in.type == MessageType::kReply || in.type == MessageType::kStaleReply) {
      context.reporter.on_reply(from);
      replies.on_reply(in, now);
    } else if (in.type == MessageType::kReplyChunk) {
      fetcher.on_chunk(in, now);
    } else if (in.type == MessageType::kQueryDone) {
      const auto& value = consensus::message<consensus::QueryDone>(in.frame).value;
      if (value.epoch != context.options.epoch) return;
      sender.proposer().on_query_done(value.sequence, from, in.from, now);
    } else if (in.type == MessageType::kBusyAnswer) {
      context.busy_replicas.on_answer(from, consensus::message<consensus::BusyAnswer>(in.frame),
                                      now);
    } else if (in.type == MessageType::kConfiguration) {
      consensus::Configuration other = consensus::decode(in.frame.message, context.configuration);
      if (other.epoch <= context.configuration.epoch) return;
      // Batches in flight name replicas by their places, of which a new cluster may have fewer.
      for (std::size_t i = other.learners.size(); i < context.configuration.learners.size(); ++i) {
        other.learners.push_back(
            {consensus::kNoNode, context.configuration.learners[i].endpoint, {}});
      }
      std::swap(context.configuration, other);
      context.groups.on_configuration();
      sessions.on_configuration();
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
      const std::span<const std::uint64_t> topics = listener->on_hints(from, hints);
      for (ClientTask* const task : tasks) task->on_hints(topics, now);
      context.sink.on_hints(topics, now);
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

  /// Returns when to call it again. A replica without replication has the newest rules.
  Nanos poll_tasks(Nanos now) {
    Nanos due = kNever;
    for (ClientTask* const task : tasks) {
      const bool is_replicated = !context.options.client_server;
      const Rules rules = is_replicated ? context.configuration.versions.rules() : Rules{};
      due = std::min(due, task->poll(now, rules));
    }
    return due;
  }

  /// The commands for a group that is down may have no deadline, and must not fill the windows for
  /// the other groups.
  void waive_stuck_costs() {
    const auto waive = [this](PendingCommand& command) {
      if (context.groups.is_down(command.place)) context.admission.waive(command.cost);
    };
    queues.for_each_command(waive);
    sender.for_each_ordered([&](PendingBatch& batch) {
      for (PendingCommand& command : batch.commands) {
        if (!command.done && !command.read) waive(command);
      }
    });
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
  ReadQueues queues{context, sessions.all()};
  BatchSender sender{context, sessions.all(), queues};
  WriteFences fences{context, sessions};
  CompletionQueue completions{context, sessions, sender, queues, fences};
  ReadDispatcher dispatcher{context, queues, sender, completions};
  LongCommandSender long_commands{context, sessions, sender, completions};
  CommandSequencer sequencer{context,     sessions,   queues,       sender,
                             completions, dispatcher, long_commands};
  LongReplyFetcher fetcher{context, sender, completions, queues};
  ReplyCollector replies{context, sender, completions, long_commands, fetcher};
  BatchTimeouts timeouts{context, sender, completions, replies};
  std::unique_ptr<consensus::HintListener> listener{};  // It is null until the first listen().
  std::optional<consensus::OrderWatch> order_watch{};
  std::vector<consensus::ClientRole*> roles{};
  std::vector<ClientTask*> tasks{};
  consensus::FoundingWatch founding{context.options.epoch};
  consensus::ConfigurationNews news{};
  ForkGuard fork_guard{};
  std::string refusal{};
  std::string level_refusal{};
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
                                std::uint32_t stream, std::uint16_t grant, std::uint16_t kind) {
  Impl& self = *impl_;
  if (self.sessions.state(handle) != SessionState::kReady || self.fork_guard.is_in_child()) {
    return SubmitOutcome::kSessionNotReady;
  }
  if (body_bytes > kBodyBytesMax) return SubmitOutcome::kTooLarge;
  const Nanos due = now + (deadline != 0 ? deadline : self.context.options.deadline);
  Submission submission{
      {tag, 0, now, due, raw(handle), self.context.stream_for(raw(handle), stream)},
      service,
      flags,
      body_bytes};
  submission.command.place = static_cast<std::uint8_t>(place);
  submission.command.grant = grant;
  if (const ClientOptions& options = self.context.options; options.admits_by_cost) {
    submission.command.cost.kind = options.ordered_streams != 0 ? kind : kind_of(service, flags);
  }
  return self.sequencer.submit(submission, now, body);
}

Admittance Client::admittance(std::uint16_t kind, std::uint32_t stream, Nanos now) {
  ClientContext& context = impl_->context;
  if (!context.options.admits_by_cost) return {};
  return context.admission.judge(kind, stream, now);
}

bool Client::holds_back_write(SessionHandle session, std::uint32_t stream) const {
  return stream < impl_->context.options.ordered_streams &&
         impl_->dispatcher.holds_back_write(stream, session, false);
}

bool Client::has_unsettled_write(std::uint32_t stream) const {
  return stream < impl_->context.options.ordered_streams && impl_->queues.awaits_fence(stream);
}

void Client::forget_unsettled_writes(std::uint32_t stream) {
  if (stream < impl_->context.options.ordered_streams) impl_->queues.stream(stream).fence = 0;
}

std::uint32_t Client::place_of(std::uint8_t service, std::span<const std::byte> body) const {
  return impl_->context.groups.place_of(service, body);
}

bool Client::has_places() const { return impl_->context.groups.is_divided(); }

const PartitionMap* Client::map() const {
  const PartitionMap* const map = impl_->context.options.map.get();
  if (map == nullptr || map->partitions() == 1) return nullptr;
  return map->layout().has_slices() && !has_places() ? nullptr : map;
}

consensus::PartitionMask Client::group_starts() const { return impl_->context.groups.starts(); }

bool Client::has_heard_group_at(std::uint32_t partition) const {
  return impl_->context.groups.has_heard_group_at(partition);
}

bool Client::is_down(std::uint32_t place) const { return impl_->context.groups.is_down(place); }

std::uint16_t Client::feature_level() const {
  return impl_->context.configuration.versions.level();
}

dataplane::PollResult Client::poll(Nanos now, std::uint32_t budget) {
  Impl& self = *impl_;
  ClientContext& context = self.context;
  if (self.fork_guard.is_in_child()) return {0, kNever};  // The frames are the parent's.
  bool drained = false;
  self.was_paused |= consensus::stood_still(self.wake_by, now);
  const std::uint32_t work = self.receive(now, budget, drained);
  Nanos due = now;
  if (drained) {
    // An answer that is already here must stop a timer, not follow it.
    due = self.sender.proposer().poll(now, context.effects);
    const bool was_paused = std::exchange(self.was_paused, false);
    self.timeouts.expire_commands(was_paused, now);
    self.sequencer.expire(was_paused ? BatchTimeouts::kExtensionAfterPause : 0, now);
    if (context.next_tag_rules && self.fetcher.empty()) self.sender.switch_tag_rules(now);
    self.timeouts.retry_unanswered(now);
    self.sessions.send_keep_alives(self.sender, now);
    if (is_down(PartitionMap::kSeveral)) self.sessions.probe_groups(now);
  }
  due = std::min(due, self.poll_watches(now));
  due = std::min(due, self.poll_tasks(now));
  if (self.listener != nullptr) {
    context.reserve_effects(now);
    due = std::min(due, self.listener->poll(now, context.effects));
  }
  if (!self.fetcher.empty()) due = std::min(due, self.fetcher.poll(now));
  self.fences.poll(self.sender, now);
  if (context.admission.poll(now) && is_down(PartitionMap::kSeveral)) self.waive_stuck_costs();
  due = std::min({due, self.sequencer.poll(now), context.admission.deadline(now)});
  if (!self.long_commands.empty()) due = std::min(due, self.long_commands.poll(now));
  due = std::min(due, self.dispatcher.poll(now));
  due = std::min(due, self.sender.poll_reads(drained, now));
  self.sessions.send_requests(self.sender, now);
  self.sender.propose_if_due(now);
  const Nanos report_at = report_if_due(context, self.completions.latency(), now);
  context.send_effects(now);
  dataplane::PollResult turn = context.port.finish_turn(now, {work, due});
  self.wake_by = std::min({due, self.sender.due_at(), context.next_deadline,
                           self.queues.next_deadline(), self.sessions.keep_alive_at()});
  turn.deadline = std::min({turn.deadline, self.wake_by, report_at});
  if (!context.options.local_replicas.empty() && outstanding() != 0 && wait_descriptor() >= 0) {
    turn.deadline = std::min(turn.deadline, now + consensus::LocalReads::kLookEvery);
  }
  return turn;
}

const std::string& Client::refusal() {
  if (impl_->fork_guard.is_in_child()) return impl_->refusal = kInheritedClient;
  if (const consensus::Configuration& members = impl_->context.configuration;
      members.epoch > 1 && !members.versions.rules().is_served()) {
    // It is kept apart from the other reasons, because it ends with the raise.
    return impl_->level_refusal = "the cluster " + consensus::old_level_advice(members.versions);
  }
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
  if (impl_->fork_guard.is_in_child()) return Error{kInheritedClient};
  return impl_->sessions.open(window, reply_bytes);
}
Result<SessionHandle> Client::open_named_session(std::string_view name, std::uint32_t window,
                                                 std::uint32_t reply_bytes) {
  if (impl_->fork_guard.is_in_child()) return Error{kInheritedClient};
  return impl_->sessions.open_named(name, window, reply_bytes);
}
Result<SessionHandle> Client::reopen_named_session(SessionHandle expired, Nanos /*now*/) {
  if (impl_->fork_guard.is_in_child()) return Error{kInheritedClient};
  return impl_->sessions.reopen_named(expired);
}
Result<std::uint64_t> Client::last_executed(SessionHandle session) const {
  return impl_->sessions.last_executed(session);
}
SubmitOutcome Client::close_name(SessionHandle session, Nanos now) {
  if (!session_ready(session) || impl_->sessions[raw(session)].name == nullptr) {
    return SubmitOutcome::kSessionNotReady;
  }
  std::uint64_t& last = impl_->sessions[raw(session)].name->last_submitted;
  std::span<std::byte> body;
  const SubmitOutcome outcome =
      submit(session, kSystemService, 0, sizeof(SystemHead), last + 1, now, body);
  if (outcome != SubmitOutcome::kAccepted) return outcome;
  *reinterpret_cast<SystemHead*>(body.data()) = {raw(SystemCommand::kCloseName), {}};
  last = UINT64_MAX;  // No name would protect a later write.
  return outcome;
}
Result<SessionHandle> Client::open_session_for(ClientTask& task) {
  Result<SessionHandle> opened =
      open_session(std::min(kTaskWindow, impl_->context.options.session_window_max));
  if (!opened) return opened;
  impl_->sessions[raw(*opened)].is_of_task = true;
  impl_->sessions[raw(*opened)].task = &task;
  return opened;
}
std::uint64_t Client::session_id(SessionHandle session) const {
  CHECK(session_ready(session));
  return impl_->sessions[raw(session)].id;
}
void Client::attach(ClientTask& task) {
  impl_->tasks.push_back(&task);
  impl_->completions.expect_tasks();
}
void Client::detach(ClientTask& task) {
  std::erase(impl_->tasks, &task);
  for (std::uint32_t i = 0; i < impl_->sessions.all().size(); ++i) {
    if (impl_->sessions[i].task != &task) continue;
    impl_->sessions[i].task = nullptr;
    impl_->sessions.close(SessionHandle{i});
  }
}
SessionState Client::session_state(SessionHandle session) const {
  const SessionState state = impl_->sessions.state(session);
  const bool is_inherited = state != SessionState::kClosed && impl_->fork_guard.is_in_child();
  return is_inherited ? SessionState::kExpired : state;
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
std::uint32_t Client::outstanding() const {
  return impl_->fork_guard.is_in_child() ? 0 : impl_->completions.outstanding();
}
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
              "reads_carried", "refused_overload");
