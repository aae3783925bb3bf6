// The load generator: one native client with many sessions, driven closed-loop (each session keeps
// its window full) or open-loop (commands start on a schedule, and latency counts from the intended
// start, so a stall is not hidden). Every command goes through the public client API with its own
// session and sequence, and every reply is checked.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "dataplane/counters.h"
#include "dataplane/stage.h"
#include "perf/bench/load/content.h"
#include "perf/bench/load/key_chooser.h"
#include "perf/bench/load/own_commands.h"
#include "perf/bench/load/speculation_windows.h"
#include "services/kv/kv_codec.h"
#include "statemachine/client.h"

namespace annulus::bench {

/// By their id in the cluster.
enum class ServiceKind : std::uint8_t { kKv = 1, kBtree = 2 };

/// Shares of a hundred.
struct Mix {
  std::uint32_t read = 0;
  std::uint32_t update = 100;
  std::uint32_t insert = 0;
  std::uint32_t scan = 0;
  std::uint32_t remove = 0;
};

struct LoadOptions {
  ServiceKind service = ServiceKind::kKv;
  Mix mix;
  std::uint32_t key_bytes = 8;
  std::uint32_t value_bytes = 8;
  Content content;                 // of the values; null: one byte, over and over
  std::uint64_t keys = 1'000'000;  // at least 2
  std::uint32_t scan_entries_max = 1'000;
  /// If it is not 0, the keys are divided into so many equal parts, as groups of replicas divide
  /// them. Scans then have an upper bound, and stay within one part.
  std::uint32_t scan_parts = 0;
  std::uint32_t scans_across_percent = 0;     // These cross the border between two parts instead.
  std::optional<std::uint32_t> scanned_part;  // If it is set, all scans are in this part.
  std::uint32_t scans_max = 64;               // outstanding in all: their replies are long
  std::uint32_t clients = 64;                 // sessions
  std::uint32_t window = 64;                  // commands outstanding in each
  double rate = 0;                            // commands a second, open loop; 0: closed loop
  std::uint64_t seed = 1;
  /// If it is set, an update calls this Redis command, such as EVAL, with a script of 20 HINCRBYs.
  const char* script_command = nullptr;
  /// The service's id in the cluster, if that is not the value of `service`.
  std::uint8_t service_id = 0;
  /// If it is set, the keys of the key-value store are numbered_key()s, whatever `key_bytes` says.
  std::string key_prefix = {};
  /// If it is not 0, each write gives its key this time to live. See Load::set_store_time().
  std::int64_t ttl_ms = 0;
  /// Reads detect lost writes; see Load::next_generation(). Values need at least 12 bytes.
  bool has_generations = false;
  bool knows_instances = false;  // Load::set_windows() needs it.
  /// If it is set, the reads and updates of the mix are these commands. It outlives the load.
  OwnCommands* own = nullptr;
};

/// Gives a client the sessions and streams that the load needs.
void adjust_for_load(const LoadOptions& load, statemachine::ClientOptions& client);

/// The memory for the records of one replica, with room for split segments that are half full.
std::uint32_t service_memory_mb(const LoadOptions& load);

/// The B-tree's key of a record, a bijection of the low 32 bits: distinct, and spread over the key
/// space in random insert order; and the record of a key.
std::uint64_t btree_key(std::uint64_t record);
std::uint64_t btree_record(std::uint64_t key);
/// All keys lie below, evenly.
constexpr std::uint64_t kBtreeKeysEnd = std::uint64_t{1} << 56;

enum class LoadCounter : std::uint8_t {
  kCommands,  // completed and right
  kWrong,     // a reply that is not what it must be: the run is void
  kFailed,    // ended without a reply: deadline, session lost
  kBytes,     // of keys and values moved
  kScannedEntries,
  kOverdue,  // open loop: commands that started late because the client was out of room
  kCount,
};

class Load final : public dataplane::Stage, private statemachine::CompletionSink {
 public:
  explicit Load(const LoadOptions& options);
  /// Where the load goes: a client whose completions come here, and which has no other sessions.
  void attach(statemachine::Client& client);
  CompletionSink& sink() { return *this; }

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "client"; }
  int wait_descriptor() const override { return client_->wait_descriptor(); }

  /// What the stage does; set by another thread, seen at the next poll.
  enum class Phase : std::uint8_t {
    kNone,     // never set
    kIdle,     // only completes what is outstanding
    kLoading,  // inserts every record once, or does what set_sweep() says, then idles
    kRunning,  // the mix
  };
  void set_phase(Phase phase) { phase_.store(phase, std::memory_order_release); }
  /// The phase that was set has begun, all sessions are open (and, while loading, all records
  /// inserted), nothing is outstanding.
  bool settled() const {
    return settled_.load(std::memory_order_acquire) == phase_.load(std::memory_order_relaxed);
  }
  /// Other shares from the next kRunning on. Only while settled in kIdle.
  void set_mix(const Mix& mix) {
    options_.mix = mix;
    drawn_.reset();
  }
  /// Another rate from the next kRunning on. Only while settled in kIdle.
  void set_rate(double rate) {
    options_.rate = rate;
    schedule_ = 0;
    drawn_.reset();
  }
  /// Open loop: every command that was due before this time has been submitted.
  Nanos submitted_until() const { return schedule_; }
  /// The next kLoading begins at the first record again. Only while settled in kIdle.
  void set_sweep(Sweep sweep);
  /// Values carry the generation in which they were written, and a read must not return an older
  /// one than was acknowledged before it. Only while settled in kIdle.
  void next_generation() { ++generation_; }
  /// Times to live count from the store's ordered clock, which shows `time_ms` at `now`.
  void set_store_time(std::int64_t time_ms, Nanos now) {
    store_time_base_ms_ = time_ms - now / kMillisecond;
  }
  static constexpr std::uint32_t kNoLimit = ~std::uint32_t{0};
  /// Keeps fewer commands outstanding than the sessions allow. Only while settled in kIdle.
  void set_outstanding_max(std::uint32_t commands) { outstanding_max_ = commands; }
  /// Unless this is null, the outstanding commands are sent as one batch, and the next ones only
  /// when all are answered. Only while settled in kIdle.
  void set_windows(SpeculationWindows* windows) { windows_ = windows; }
  /// Stalls counted by the cores that serve the commands: those that completed while one was
  /// counted are also recorded apart. Only while settled in kIdle; the counters outlive the load.
  void watch_stalls(std::vector<const dataplane::Counter*> counters) {
    stall_counters_ = std::move(counters);
  }

  const dataplane::Counters<LoadCounter>& counters() const { return counters_; }
  /// The status of the last reply that was wrong. For the polling thread.
  statemachine::CommandStatus wrong_status() const { return wrong_status_; }
  /// From submit, or from the intended start in open loop, to the checked reply.
  const dataplane::Histogram& latency() const { return latency_; }
  /// Of those, the ones during which a watched core stood still.
  const dataplane::Histogram& stalled_latency() const { return stalled_latency_; }

 private:
  enum class Op : std::uint8_t { kRead, kUpdate, kInsert, kScan, kRemove };
  struct InFlight {
    Nanos intended = 0;
    std::uint64_t record = 0;
    std::uint64_t from = 0;            // scans: the first key that is still to come
    std::uint32_t entries = 0;         // scans: how many are still to come
    std::uint32_t session = 0;         // index into sessions_
    std::uint32_t generation_min = 0;  // reads: what was acknowledged before they were submitted
    Op op{};
    bool second = false;  // It asks for the rest of a scan that is longer than a reply.
  };

  void on_completions(std::span<const statemachine::Completion> completions, Nanos now) override;
  enum class Verdict : std::uint8_t { kRight, kWrong, kGoesOn };
  Verdict judge(InFlight& command, const statemachine::Completion& completion);
  Verdict judge_scan(InFlight& command, const statemachine::Completion& completion);
  bool right_value(std::uint64_t record, std::span<const std::byte> value) const;
  bool right_generation(const InFlight& command, std::span<const std::byte> value) const;
  void note_generation(const InFlight& command, bool is_acknowledged);
  void finish(const InFlight& command, Nanos now);
  bool issue(Nanos intended, Nanos now);
  void issue_due(Nanos now, std::uint32_t budget);
  bool submit(const InFlight& command, Nanos now);
  template <typename Request>
  std::uint32_t place_of(const Request& request);
  template <typename Request>
  bool submit_request(const Request& request, const InFlight& command, Nanos now);
  Op draw();
  /// Returns false if the user's commands have run out.
  bool draw_command();
  void fill_key(std::uint64_t record, std::byte* key) const;
  void fill_value(std::uint64_t record, std::byte* value) const;
  static bool reads(const InFlight& command) { return command.op == Op::kRead; }
  bool calls_script(const InFlight& command) const {
    return options_.script_command != nullptr && command.op == Op::kUpdate;
  }

  LoadOptions options_;
  statemachine::Client* client_ = nullptr;
  KeyChooser chooser_;
  std::vector<statemachine::SessionHandle> sessions_;
  std::vector<std::uint32_t> tokens_;  // sessions with room, a ring: one entry a free place
  std::uint64_t token_head_ = 0;
  std::uint64_t token_tail_ = 0;
  std::vector<InFlight> in_flight_;
  std::vector<std::uint32_t> free_;  // of in_flight_
  std::vector<InFlight> deferred_;   // second halves that the client had no room for yet
  std::optional<InFlight> drawn_;    // the next of the mix
  std::uint64_t load_next_ = 0;
  Op sweep_op_ = Op::kInsert;
  struct Written {
    std::uint32_t generation = 0;  // the last that was acknowledged
    bool is_doubtful = false;      // An unanswered write may still replace a later one.
  };
  std::vector<Written> written_;  // by record; empty without generations
  std::uint32_t generation_ = 1;
  std::int64_t store_time_base_ms_ = 0;
  statemachine::CommandStatus wrong_status_{};
  std::uint32_t outstanding_max_ = kNoLimit;
  std::uint32_t scans_ = 0;  // outstanding
  Nanos schedule_ = 0;       // open loop: when the next command is to start
  bool opened_ = false;
  statemachine::kv::KvRequest kv_request_;  // Clearing a new one would cost 7 ns a command.
  std::vector<std::byte> key_;
  std::vector<std::byte> placed_;  // a body, to see where it belongs
  std::vector<std::byte> value_;
  std::atomic<Phase> phase_{Phase::kIdle};    // written by the controlling thread, read by poll()
  std::atomic<Phase> settled_{Phase::kNone};  // written by poll(): the phase that is done
  dataplane::Counters<LoadCounter> counters_;
  dataplane::Histogram latency_;
  dataplane::Histogram stalled_latency_;
  std::vector<const dataplane::Counter*> stall_counters_;
  std::uint64_t stalls_seen_ = 0;
  SpeculationWindows* windows_ = nullptr;
};

}  // namespace annulus::bench
