#include "perf/bench/load/load.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>
#include <string>
#include <string_view>
#include <utility>

#include "dataplane/counter_names.h"
#include "services/btree/btree_codec.h"
#include "services/kv/kv_codec.h"
#include "services/kv/kv_key_space.h"
#include "services/redis/body.h"

namespace annulus::bench {
namespace {

constexpr std::uint32_t kCommandsPerItem = 64;
/// A value begins with the mark of its record, which its generation follows.
constexpr std::size_t kGenerationOffset = sizeof(std::uint64_t);

/// It returns 1 if the first and the last counter agree.
constexpr std::string_view kCountingScript =
    "local n = {} for i = 1, 20 do n[i] = redis.call('HINCRBY', KEYS[1], 'f' .. i, 1) end "
    "return n[1] == n[20]";
constexpr std::uint64_t kCountingScriptKeys = 1'000;

struct OwnRequest {
  std::span<const std::byte> body;
};
std::uint32_t body_bytes(const OwnRequest& request) {
  return static_cast<std::uint32_t>(request.body.size());
}
void encode(const OwnRequest& request, std::span<std::byte> body) {
  std::ranges::copy(request.body, body.begin());
}

struct ScriptRequest {
  std::array<std::string_view, 4> words;
};
std::uint32_t body_bytes(const ScriptRequest& request) {
  return static_cast<std::uint32_t>(statemachine::kv::redis::body_bytes(request.words));
}
void encode(const ScriptRequest& request, std::span<std::byte> body) {
  statemachine::kv::redis::encode({}, request.words, body);
}

}  // namespace

using statemachine::CommandStatus;
using statemachine::Completion;
using statemachine::SessionHandle;
using statemachine::SubmitOutcome;

std::uint64_t btree_key(std::uint64_t record) {
  return std::uint64_t{static_cast<std::uint32_t>(record * 2'654'435'761u)} << 24;
}

std::uint64_t btree_record(std::uint64_t key) {
  static_assert(2'654'435'761u * 244'002'641u == 1);
  return static_cast<std::uint32_t>((key >> 24) * 244'002'641u);
}

/// A client names the instances of its answers only if it has an ordered stream, which stays
/// unused.
void adjust_for_load(const LoadOptions& load, statemachine::ClientOptions& client) {
  client.sessions_max = load.clients;
  client.session_window_max = std::bit_ceil(load.window);
  client.ordered_streams = load.knows_instances ? 1 : 0;
  client.streams = load.clients * load.window + client.ordered_streams;
  // Each command in flight stands for a user, and has its own stream.
  client.reorders_reads = true;
}

std::uint32_t service_memory_mb(const LoadOptions& load) {
  const std::uint64_t record = 32 + load.key_bytes + load.value_bytes;
  return static_cast<std::uint32_t>(256 + (3 * record * load.keys >> 20));
}

Load::Load(const LoadOptions& options)
    : options_(options),
      chooser_(options.keys, options.seed, 4 * options.clients * options.window),
      tokens_(std::bit_ceil(std::uint64_t{options.clients} * options.window)),
      in_flight_(std::uint64_t{options.clients} * options.window),
      key_(options.key_bytes),
      value_(options.value_bytes) {
  if (options.service_id == 0) options_.service_id = static_cast<std::uint8_t>(options.service);
  if (!options.key_prefix.empty()) {
    const std::string first = numbered_key(options.key_prefix, 0);
    const auto bytes = std::as_bytes(std::span(first));
    key_.assign(bytes.begin(), bytes.end());
    options_.key_bytes = static_cast<std::uint32_t>(key_.size());
  }
  if (options.has_generations) {
    CHECK(options.value_bytes >= kGenerationOffset + sizeof generation_ && options.mix.insert == 0);
    written_.resize(options.keys);
  }
  deferred_.reserve(in_flight_.size());
  for (std::uint32_t i = 0; i < in_flight_.size(); ++i) free_.push_back(i);
  // Places of all sessions in turn, so that a burst is spread over them.
  for (std::uint32_t w = 0; w < options.window; ++w) {
    for (std::uint32_t s = 0; s < options.clients; ++s) tokens_[token_tail_++] = s;
  }
}

void Load::attach(statemachine::Client& client) {
  client_ = &client;
  for (std::uint32_t i = 0; i < options_.clients; ++i) {
    auto session = client_->open_session(std::bit_ceil(options_.window));
    CHECK(session.ok());
    sessions_.push_back(*session);
  }
}

void Load::set_sweep(Sweep sweep) {
  sweep_op_ = sweep == Sweep::kWrite  ? Op::kInsert
              : sweep == Sweep::kRead ? Op::kRead
                                      : Op::kRemove;
  load_next_ = 0;
}

void Load::fill_key(std::uint64_t record, std::byte* key) const {
  if (!options_.key_prefix.empty()) {
    return set_key_number(record, {reinterpret_cast<char*>(key), options_.key_bytes});
  }
  // Records are scattered over the key space, so that inserts do not come in the order of keys.
  const std::uint64_t scattered = Random::mix(record);
  std::memset(key, 0x6b, options_.key_bytes);
  std::memcpy(key, &scattered, std::min<std::size_t>(options_.key_bytes, sizeof scattered));
}

void Load::fill_value(std::uint64_t record, std::byte* value) const {
  const std::uint64_t mark = ~record;
  if (options_.content != nullptr) {
    const std::vector<std::byte>& content = *options_.content;
    const std::uint64_t places = content.size() - options_.value_bytes;
    std::memcpy(value, &content[Random::mix(record) % places], options_.value_bytes);
  } else {
    std::memset(value, static_cast<int>(record & 0xff), options_.value_bytes);
  }
  std::memcpy(value, &mark, std::min<std::size_t>(options_.value_bytes, sizeof mark));
  if (!written_.empty()) std::memcpy(value + kGenerationOffset, &generation_, sizeof generation_);
}

Load::Op Load::draw() {
  auto share = static_cast<std::uint32_t>(chooser_.random().below(100));
  const Mix& mix = options_.mix;
  if (share < mix.read) return Op::kRead;
  share -= mix.read;
  if (share < mix.update) return Op::kUpdate;
  share -= mix.update;
  if (share < mix.insert) return Op::kInsert;
  share -= mix.insert;
  return share < mix.scan ? Op::kScan : Op::kRemove;
}

dataplane::PollResult Load::poll(Nanos now, std::uint32_t budget) {
  const Phase phase = phase_.load(std::memory_order_acquire);
  const std::size_t free_before = free_.size();
  while (!deferred_.empty() && submit(deferred_.back(), now)) deferred_.pop_back();
  if (!opened_) {
    opened_ = std::all_of(sessions_.begin(), sessions_.end(),
                          [&](SessionHandle s) { return client_->session_ready(s); });
  } else if (phase == Phase::kRunning && options_.rate > 0) {
    issue_due(now, budget);
  } else if (phase == Phase::kRunning ? windows_ == nullptr || free_.size() == in_flight_.size()
                                      : phase == Phase::kLoading && load_next_ < options_.keys) {
    // An item of work is a batch, here as in the stages that take it further.
    for (std::uint32_t i = 0; i < budget * kCommandsPerItem && issue(now, now); ++i) {
    }
  }
  // Building and sending commands is the larger half of a client's work, even if no reply comes.
  const std::uint32_t submitted = free_.size() != free_before ? 1 : 0;
  // Sends what was submitted above, in this turn.
  const dataplane::PollResult polled = client_->poll(now, budget);
  const bool loaded = phase != Phase::kLoading || load_next_ == options_.keys;
  const bool done = opened_ && loaded && deferred_.empty() && free_.size() == in_flight_.size();
  settled_.store(done ? phase : Phase::kNone, std::memory_order_release);
  Nanos deadline = polled.deadline;
  if (phase == Phase::kRunning && options_.rate > 0) deadline = std::min(deadline, schedule_);
  return {polled.work + submitted, deadline};
}

void Load::issue_due(Nanos now, std::uint32_t budget) {
  if (schedule_ == 0) schedule_ = now;
  const double gap = 1e9 / options_.rate;
  for (std::uint32_t i = 0; i < budget * kCommandsPerItem && schedule_ <= now; ++i) {
    if (!issue(schedule_, now)) {
      counters_[LoadCounter::kOverdue].add();
      return;
    }
    schedule_ += static_cast<Nanos>(chooser_.random().exponential() * gap);
  }
}

namespace {

/// The keys that a scan of the usual length covers.
std::uint64_t scan_span(const LoadOptions& options) {
  return kBtreeKeysEnd / options.keys * options.scan_entries_max;
}

/// With very few keys no record may suit, and the last one drawn has to do.
std::uint64_t draw_scan_start(const LoadOptions& options, KeyChooser& chooser) {
  constexpr std::uint32_t kDrawsMax = 1'000;
  const std::uint64_t part_keys = kBtreeKeysEnd / options.scan_parts;
  const bool crosses =
      options.scan_parts > 1 && chooser.random().below(100) < options.scans_across_percent;
  std::uint64_t record = 0;
  for (std::uint32_t draws = 0; draws < kDrawsMax; ++draws) {
    record = chooser.next();
    const std::uint64_t key = btree_key(record);
    if (options.scanned_part && key / part_keys != *options.scanned_part) continue;
    const std::uint64_t left = part_keys - key % part_keys;
    const bool has_next_part = key / part_keys + 1 < options.scan_parts;
    if (crosses ? has_next_part && left < scan_span(options) : left > 2 * scan_span(options)) break;
  }
  return record;
}

}  // namespace

bool Load::draw_command() {
  const Op op = draw();
  if (options_.own != nullptr) {
    CommandFile& file = options_.own->file(op == Op::kRead);
    if (file.has_next()) drawn_ = {.record = file.take(), .op = op};
    return drawn_.has_value();
  }
  InFlight& command = drawn_.emplace(InFlight{});
  command.op = op;
  const bool inserts = command.op == Op::kInsert;
  const bool is_bounded_scan = command.op == Op::kScan && options_.scan_parts != 0;
  command.record = inserts           ? chooser_.inserted()
                   : is_bounded_scan ? draw_scan_start(options_, chooser_)
                                     : chooser_.next();
  command.from = btree_key(command.record);
  command.entries = options_.scan_entries_max;
  return true;
}

bool Load::issue(Nanos intended, Nanos now) {
  if (token_head_ == token_tail_) return false;
  if (in_flight_.size() - free_.size() >= outstanding_max_) return false;
  const bool loading = phase_.load(std::memory_order_relaxed) == Phase::kLoading;
  InFlight loaded{.record = load_next_, .op = sweep_op_};
  if (loading) {
    if (load_next_ == options_.keys) return false;
  } else {
    // What was drawn stays drawn until there is room for it, or the mix would depend on the room.
    if (!drawn_ && !draw_command()) return false;
    if (drawn_->op == Op::kInsert && !chooser_.can_insert()) return false;
    if (drawn_->op == Op::kScan && scans_ == options_.scans_max) return false;
  }
  // A copy of the command would wait for the stores of its fields.
  InFlight& command = loading ? loaded : *drawn_;
  command.intended = intended;
  if (!written_.empty()) command.generation_min = written_[command.record].generation;
  command.session = tokens_[token_head_ & (tokens_.size() - 1)];
  // The client is told the true time: it would take what is overdue for unanswered.
  if (!submit(command, now)) return false;
  ++token_head_;
  if (loading) {
    ++load_next_;
    return true;
  }
  if (command.op == Op::kInsert) chooser_.insert();
  if (command.op == Op::kScan) ++scans_;
  drawn_.reset();
  return true;
}

bool Load::submit(const InFlight& command, Nanos now) {
  if (options_.own != nullptr) {
    return submit_request(OwnRequest{options_.own->file(reads(command)).at(command.record)},
                          command, now);
  }
  if (calls_script(command)) {
    const std::string key = "counters:" + std::to_string(command.record % kCountingScriptKeys);
    return submit_request(ScriptRequest{{options_.script_command, kCountingScript, "1", key}},
                          command, now);
  }
  if (options_.service == ServiceKind::kKv) {
    using namespace statemachine::kv;
    KvRequest& request = kv_request_;
    request.op = KvOp::kPut;
    request.key = key_;
    request.value = {};
    fill_key(command.record, key_.data());
    if (reads(command)) {
      request.op = KvOp::kRead;
    } else if (command.op == Op::kRemove) {
      request.op = KvOp::kRemove;
    } else {
      fill_value(command.record, value_.data());
      request.value = value_;
      if (options_.ttl_ms != 0) {
        request.op = KvOp::kPutTimed;
        request.first = store_time_base_ms_ + now / kMillisecond;
        request.last = options_.ttl_ms;
      }
    }
    return submit_request(request, command, now);
  }
  using namespace statemachine::btree;
  BtreeRequest request{.op = BtreeOp::kInsert, .key = btree_key(command.record)};
  if (command.op == Op::kScan) {
    request = {.op = BtreeOp::kRange,
               .key = command.from,
               .last = options_.scan_parts != 0 ? command.from + 2 * scan_span(options_)
                                                : ~std::uint64_t{0},
               .limit = command.entries};
  } else if (reads(command)) {
    request.op = BtreeOp::kRead;
  } else if (command.op == Op::kRemove) {
    request.op = BtreeOp::kDelete;
  } else {
    fill_value(command.record, value_.data());
    request.value = value_;
  }
  return submit_request(request, command, now);
}

template <typename Request>
std::uint32_t Load::place_of(const Request& request) {
  if (!client_->has_places()) return 0;
  placed_.resize(body_bytes(request));
  encode(request, placed_);
  return client_->place_of(options_.service_id, placed_);
}

template <typename Request>
bool Load::submit_request(const Request& request, const InFlight& command, Nanos now) {
  const std::uint32_t place = free_.back();
  const std::uint8_t flags =
      reads(command) || command.op == Op::kScan ? statemachine::kReadOnly : 0;
  const std::uint32_t group = place_of(request);
  if (client_->has_places() && client_->is_down(group)) return false;
  std::span<std::byte> body;
  if (client_->submit_at(group, sessions_[command.session], options_.service_id, flags,
                         body_bytes(request), place, now, body, 0,
                         place + (options_.knows_instances ? 1 : 0)) != SubmitOutcome::kAccepted) {
    return false;
  }
  encode(request, body);
  free_.pop_back();
  in_flight_[place] = command;
  return true;
}

bool Load::right_value(std::uint64_t record, std::span<const std::byte> value) const {
  const std::uint64_t mark = ~record;
  if (value.size() != options_.value_bytes) return false;
  // A constant size makes this one comparison, and a range has a thousand values.
  if (value.size() >= sizeof mark) return std::memcmp(value.data(), &mark, sizeof mark) == 0;
  return std::memcmp(value.data(), &mark, value.size()) == 0;
}

bool Load::right_generation(const InFlight& command, std::span<const std::byte> value) const {
  if (written_.empty() || written_[command.record].is_doubtful) return true;
  std::uint32_t generation = 0;
  std::memcpy(&generation, value.data() + kGenerationOffset, sizeof generation);
  return generation >= command.generation_min && generation <= generation_;
}

void Load::note_generation(const InFlight& command, bool is_acknowledged) {
  if (written_.empty() || reads(command)) return;
  Written& written = written_[command.record];
  written.generation = generation_;
  written.is_doubtful |= !is_acknowledged;
}

Load::Verdict Load::judge_scan(InFlight& command, const Completion& completion) {
  statemachine::btree::RangeReply reply(completion.reply);
  std::uint64_t key = 0;
  std::uint64_t least = command.from;
  std::span<const std::byte> value;
  std::uint32_t entries = 0;
  for (; reply.next(key, value); ++entries) {
    // The record that the scan starts at is there; the others follow in order.
    const bool first = entries == 0 && !command.second && options_.mix.remove == 0;
    if (key < least || (first && key != least)) return Verdict::kWrong;
    if (!right_value(btree_record(key), value)) return Verdict::kWrong;
    least = key + 1;
  }
  counters_[LoadCounter::kScannedEntries].add(entries);
  if (entries != reply.count() || entries > command.entries) return Verdict::kWrong;
  // Fewer than asked for, where the tree ends or the reply was full.
  if (entries == command.entries || !reply.more()) return Verdict::kRight;
  if (entries == 0) return Verdict::kWrong;
  command.from = least;
  command.entries -= entries;
  return Verdict::kGoesOn;
}

Load::Verdict Load::judge(InFlight& command, const Completion& completion) {
  if (options_.own != nullptr) {
    const bool is_right = options_.own->judge(reads(command), command.record, completion);
    return is_right ? Verdict::kRight : Verdict::kWrong;
  }
  const bool removes = options_.mix.remove > 0 || command.op == Op::kRemove;
  if (completion.status == CommandStatus::kNotFound && removes) return Verdict::kRight;
  if (completion.status != CommandStatus::kOk) return Verdict::kWrong;
  if (command.op == Op::kScan) return judge_scan(command, completion);
  if (reads(command)) {
    if (!right_value(command.record, completion.reply)) return Verdict::kWrong;
    return right_generation(command, completion.reply) ? Verdict::kRight : Verdict::kWrong;
  }
  if (removes) return Verdict::kRight;
  bool right = false;
  if (options_.service == ServiceKind::kBtree) {
    const bool is_new = command.op == Op::kInsert;
    right = statemachine::btree::decode_integer(completion.reply) == is_new;
  } else if (calls_script(command)) {
    right = statemachine::kv::as_text(completion.reply) == ":1\r\n";
  } else {
    right = completion.reply.empty();
  }
  return right ? Verdict::kRight : Verdict::kWrong;
}

void Load::on_completions(std::span<const Completion> completions, Nanos now) {
  for (const Completion& completion : completions) {
    InFlight command = in_flight_[completion.tag];
    free_.push_back(static_cast<std::uint32_t>(completion.tag));
    Verdict verdict = Verdict::kRight;
    if (completion.status >= CommandStatus::kOutcomeUnknown) {
      counters_[LoadCounter::kFailed].add();
    } else {
      verdict = judge(command, completion);
    }
    if (verdict == Verdict::kWrong) {
      counters_[LoadCounter::kWrong].add();
      wrong_status_ = completion.status;
    }
    note_generation(command, completion.status == CommandStatus::kOk);
    if (verdict == Verdict::kGoesOn) {
      // At once, in the same session; the latency of the whole is one figure.
      command.second = true;
      if (!submit(command, now)) deferred_.push_back(command);
      continue;
    }
    if (windows_ != nullptr) windows_->record(completion.as_of, now - command.intended);
    finish(command, now);
  }
}

void Load::finish(const InFlight& command, Nanos now) {
  const auto took = static_cast<std::uint64_t>(std::max<Nanos>(now - command.intended, 0));
  latency_.record(took);
  if (!stall_counters_.empty()) {
    std::uint64_t stalls = 0;
    for (const dataplane::Counter* counter : stall_counters_) stalls += counter->get();
    if (std::exchange(stalls_seen_, stalls) != stalls) stalled_latency_.record(took);
  }
  if (command.op == Op::kInsert && command.record >= options_.keys) {
    chooser_.acknowledge(command.record);
  }
  if (command.op == Op::kScan) --scans_;
  counters_[LoadCounter::kCommands].add();
  counters_[LoadCounter::kBytes].add(options_.key_bytes + options_.value_bytes);
  tokens_[token_tail_++ & (tokens_.size() - 1)] = command.session;
}

}  // namespace annulus::bench

COUNTER_NAMES(bench::LoadCounter, "commands", "wrong", "failed", "bytes", "scanned_entries",
              "overdue");
