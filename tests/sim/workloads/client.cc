#include "tests/sim/workloads/client.h"

#include <algorithm>
#include <cstring>

#include "consensus/membership/partitions.h"
#include "statemachine/partition_map.h"

namespace annulus::sim {

using statemachine::Completion;
using statemachine::SessionState;
using statemachine::SubmitOutcome;

namespace {

/// A longer one may fit no value, and then goes another way.
constexpr std::size_t kStaleBodyBytesMax = 1'000;
/// The other commands keep the rest of the state changing, and let workers speculate.
constexpr std::uint32_t kRedisPpm = 600'000;

std::uint32_t sessions_of(ClientKind kind) { return kind == ClientKind::kPipelined ? 3 : 1; }
std::uint32_t window_of(ClientKind kind) { return kind == ClientKind::kSingle ? 1 : 32; }

}  // namespace

SimClient::SimClient(const SimClientOptions& options, const consensus::Configuration& configuration,
                     dataplane::Transport& transport, Rng rng, History& history, Trace& trace)
    : options_(options),
      rng_(rng),
      workload_(rng_.fork(), options.workload),
      history_(history),
      trace_(trace),
      client_(options.client, configuration, transport, *this),
      sessions_(sessions_of(options.kind)) {
  if (options.redis) redis_.emplace(rng_.fork(), options.space, *options.redis);
  if (options.evicting_limit_bytes != 0) {
    everything_.emplace(rng_.fork(), workload_, *redis_, options.evicting_limit_bytes,
                        options.redis->body_bytes_max);
  }
  if (options.clocks != nullptr) {
    clock_.emplace(options.clocks->of(options.index));
    clock_->learn(0, {}, 0);  // The cluster is new.
    client_.attach(clock_->poll());
  }
  open_sessions();
}

void SimClient::open_sessions() {
  for (Session& session : sessions_) {
    const bool open = client_.session_state(session.handle) != SessionState::kClosed;
    if (session.left != 0 && open) continue;
    // Some keep replies of any size, so that a lost one is answered from the cache; others do not.
    const std::uint32_t reply_bytes = rng_.coin() ? 64 : 30'000;
    const auto handle = client_.open_session(window_of(options_.kind), reply_bytes);
    if (!handle) return;
    session.handle = handle.value();
    session.log = history_.sessions.size();
    session.used = false;
    session.left = options_.kind == ClientKind::kChurning
                       ? static_cast<std::uint32_t>(rng_.between(20, options_.session_commands_max))
                       : ~std::uint32_t{0};
    history_.sessions.push_back(
        {.client = options_.index, .has_write_ids = !options_.client.reorders_reads});
  }
}

void SimClient::retire(Session& session, Nanos now) {
  client_.close_session(session.handle, now);
  session.left = 0;
  open_sessions();
}

bool SimClient::may_submit(const Draw& draw) const {
  const statemachine::ClientOptions& client = options_.client;
  if (client.map == nullptr) return true;
  const bool is_watch =
      draw.service == kKvService &&
      draw.body.starts_with(static_cast<char>(statemachine::kv::KvOp::kWatchKeys));
  if (is_watch && !options_.watches) return false;
  const std::uint32_t place = client.map->place(draw.service, as_bytes(draw.body));
  if (client.partitions != consensus::kAllPartitions) return raw(client.partitions) == 1U << place;
  return (!draw.read_only && options_.crosses_borders) ||
         place != statemachine::PartitionMap::kNowhere;
}

Draw SimClient::draw_any(const std::string& writer) {
  if (everything_) return everything_->draw(writer, submitted_);
  if (options_.across) return workload_.draw_across(writer);
  if (redis_ && options_.has_redis_level() && rng_.chance(kRedisPpm)) return redis_->draw(writer);
  return workload_.draw(options_.space, writer);
}

void SimClient::draw_next() {
  history_.writers.push_back(0);
  next_writer_ = history_.writers.size();
  const std::string writer =
      "<" + std::to_string(options_.index) + "." + std::to_string(next_writer_) + ">";
  next_session_ = rng_.below(sessions_.size());
  // A session's first command writes its writer's name, so that the session can be told.
  do {
    next_ = draw_any(writer);
  } while (!may_submit(next_) || (options_.only_writes && next_.read_only) ||
           (!sessions_[next_session_].used &&
            (next_.read_only || next_.body.find(writer) == std::string::npos)));
  has_next_ = true;
}

bool SimClient::submit_one(Nanos now) {
  if (!has_next_) draw_next();
  Session& session = sessions_[next_session_];
  const SessionState state = client_.session_state(session.handle);
  if (state == SessionState::kExpired || state == SessionState::kRefused) {
    retire(session, now);
    return false;
  }
  const std::uint64_t id = history_.operations.size() + 1;
  // From a stream of its own: nothing else that a seed decides shifts.
  const bool stale = next_.read_only && next_.body.size() < kStaleBodyBytesMax &&
                     Rng(options_.client.epoch ^ id).chance(options_.stale_ppm);
  std::uint8_t flags = next_.read_only ? statemachine::kReadOnly : 0;
  if (stale) flags = statemachine::kStaleRead;
  const bool impatient = options_.kind == ClientKind::kImpatient && rng_.chance(300'000);
  const bool has_positions = options_.client.ordered_streams != 0;
  const bool is_default = !options_.client.reorders_reads;
  // The answer to a positioned read crosses the lossy network here, and is not repeated.
  const Nanos usual = has_positions && next_.read_only ? 300 * kMillisecond : 0;
  const Nanos deadline = impatient ? rng_.between(20, 3'000) * kMicrosecond : usual;
  const auto stream = static_cast<std::uint32_t>(has_positions ? 2 * next_session_ + id / 8 % 2
                                                 : is_default  ? 0
                                                               : id % options_.client.streams);
  std::span<std::byte> body;
  const std::uint32_t place = client_.place_of(next_.service, as_bytes(next_.body));
  const SubmitOutcome outcome = client_.submit_at(place, session.handle, next_.service, flags,
                                                  static_cast<std::uint32_t>(next_.body.size()), id,
                                                  now, body, deadline, stream);
  if (outcome != SubmitOutcome::kAccepted) {
    if (outcome == SubmitOutcome::kTooLarge) has_next_ = false;  // several large values at once
    return false;
  }
  std::memcpy(body.data(), next_.body.data(), body.size());
  Recorded recorded;
  recorded.operation = {id, now, kNever, next_.service, next_.body, {}};
  recorded.client = options_.index;
  recorded.read_only = next_.read_only;
  recorded.log = session.log;
  recorded.stream = stream;
  if (has_positions || is_default) {
    recorded.operation.stream = 1 + session.log * options_.client.streams + stream;
  }
  recorded.operation.may_be_stale = stale;
  history_.writers[next_writer_ - 1] = id;
  history_.operations.push_back(std::move(recorded));
  if (!stale) {
    // What fits no value is ordered as a write.
    const bool whole =
        next_.body.size() <= statemachine::whole_body_bytes_max(options_.client.value_bytes_max);
    history_.sessions[session.log].add(id, next_.read_only && whole);
  }
  session.used = true;
  has_next_ = false;
  ++submitted_;
  ++outstanding_;
  if (--session.left == 0) retire(session, now);
  return true;
}

dataplane::PollResult SimClient::poll(Nanos now, std::uint32_t budget) {
  if (clock_) clock_->update(now);
  if (clock_ && clock_->is_known()) redis_->advance_to(options_.clocks->check(*clock_));
  std::uint32_t work = 0;
  while (submitted_ < options_.commands && submit_at_ <= now && work < budget) {
    if (!submit_one(now)) {
      submit_at_ = now + rng_.between(1, 50) * kMicrosecond;
      break;
    }
    ++work;
    if (burst_left_ > 0) {
      --burst_left_;
      continue;
    }
    burst_left_ = rng_.chance(400'000) ? static_cast<std::uint32_t>(rng_.below(30)) : 0;
    submit_at_ = now + rng_.between(0, options_.think_max * (burst_left_ + 1));
  }
  const dataplane::PollResult result = client_.poll(now, budget);
  const bool more = submitted_ < options_.commands;
  return {work + result.work, more ? std::min(result.deadline, submit_at_) : result.deadline};
}

bool SimClient::is_tick(const Operation& operation) {
  return operation.service == kKvService && !operation.body.empty() &&
         static_cast<statemachine::kv::KvOp>(operation.body[0]) == statemachine::kv::KvOp::kTime;
}

void SimClient::on_completions(std::span<const Completion> completions, Nanos now) {
  for (const Completion& completion : completions) {
    CHECK(completion.tag >= 1 && completion.tag <= history_.operations.size());
    Recorded& recorded = history_.operations[completion.tag - 1];
    CHECK(recorded.client == options_.index && recorded.operation.returned == kNever);
    --outstanding_;
    ++history_.completed;
    recorded.has_completed = true;
    recorded.was_refused = completion.status == CommandStatus::kNotSent;
    trace_.mix(TraceEvent::kCompletion, static_cast<std::uint64_t>(now), completion.tag,
               static_cast<std::uint64_t>(completion.status));
    const bool is_lost = completion.status == statemachine::kPositionLost;
    CHECK(!is_lost || options_.client.ordered_streams != 0);
    if (SessionLog& log = history_.sessions[recorded.log];
        log.has_write_ids && completion.write_id != 0) {
      log.by_write_id[completion.write_id] = completion.tag;
    }
    // A replica that loads turns some reads away, and a client that reorders reads repeats none.
    const bool is_turned_away = completion.status == CommandStatus::kTryAgain &&
                                recorded.read_only && options_.client.reorders_reads;
    switch (is_lost || is_turned_away ? CommandStatus::kOutcomeUnknown : completion.status) {
      case CommandStatus::kOutcomeUnknown:
      case CommandStatus::kNotSent:
        ++history_.unknown;
        continue;  // as far as the checkers go, it never returned
      case CommandStatus::kReplyDropped:
        // A cut during a load drops the answer of a tick that waits.
        history_.replies_dropped += is_tick(recorded.operation) ? 0 : 1;
        recorded.operation.reply_known = false;
        break;
      case CommandStatus::kNoSuchSession:
      case CommandStatus::kStaleSequence:
        ++history_.refused_by_session;
        break;
      case CommandStatus::kNoSpace:
        ++history_.refused_for_room;
        break;
      case CommandStatus::kRefused:
        if (recorded.operation.service == statemachine::kSystemService)
          ++history_.conditions_failed;
        break;
      default:
        break;
    }
    recorded.stale_as_of = raw(completion.stale_as_of);
    recorded.operation.returned = now;
    recorded.operation.outcome = {completion.status, as_string(completion.reply)};
    workload_.on_reply(recorded.operation);
    if (redis_) redis_->on_reply(recorded.operation, history_.redis);
    if (everything_) everything_->on_reply(recorded.operation);
  }
}

std::string SimClient::describe() const {
  static constexpr const char* kKinds[] = {"pipelined", "single", "impatient", "churning"};
  std::string text = "client " + std::to_string(options_.index) + " (" +
                     kKinds[static_cast<std::size_t>(options_.kind)] +
                     "): " + std::to_string(submitted_) + " of " +
                     std::to_string(options_.commands) + " submitted, " +
                     std::to_string(outstanding_) + " outstanding";
  if (done()) return text;
  text += "; sessions";
  for (const Session& session : sessions_) {
    text += " " + std::to_string(static_cast<int>(client_.session_state(session.handle)));
  }
  const auto& counters = client_.proposer_counters();
  for (std::size_t i = 0; i < counters.values().size(); ++i) {
    text += std::string(i == 0 ? "; " : ", ") + counters.names()[i] + " " +
            std::to_string(counters.values()[i].get());
  }
  return text;
}

}  // namespace annulus::sim
