// The Redis protocol front end: a stage that owns an epoll set of TCP connections and drives a
// native client of the cluster. One core owns it. Many connections share a few sessions; commands
// of one connection are ordered as sent, because one client submits them all in that order.
//
// Key-value and B-tree commands work on separate key spaces. FLUSHDB empties one database of the
// first only; FLUSHALL empties both, as one atomic command.
#pragma once

#include <sys/epoll.h>

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "dataplane/counters.h"
#include "dataplane/stage.h"
#include "proxy/blocking/blocked_commands.h"
#include "proxy/cluster/cluster_level.h"
#include "proxy/cluster/partition_budget.h"
#include "proxy/commands/local_commands.h"
#include "proxy/commands/password.h"
#include "proxy/commands/request.h"
#include "proxy/connection/connection.h"
#include "proxy/connection/index_queue.h"
#include "proxy/pubsub/publish_throttle.h"
#include "proxy/pubsub/subscribers.h"
#include "proxy/tls/tls_handshakes.h"
#include "statemachine/partitioned_client.h"

namespace annulus::proxy {

struct ProxyOptions {
  std::string address = "127.0.0.1";
  std::uint16_t port = 6379;  // 0: any free one, see Proxy::port()
  bool share_port = false;    // several proxies of one machine on one port (SO_REUSEPORT)
  std::uint32_t clients_max = 10'000;
  std::uint32_t sessions = 8;          // shared by all connections,
  std::uint32_t session_window = 512;  // each with at most so many commands outstanding
  Nanos deadline = 5 * kSecond;  // of a command, from when the cluster takes it; and until then
  /// A client that has read nothing for so long is closed, if others need the memory of its
  /// replies.
  Nanos output_stall = 30 * kSecond;
  /// Reply memory of all connections, in Chunks of 2 KiB, touched as far as it is used. Half is for
  /// 4,096 commands outstanding (sessions x window) with replies of 64 KiB each, 256 MiB; the other
  /// half for clients that send all their commands before they read (see Proxy::reply_room()).
  std::uint32_t output_chunks = 262'144;
  /// For the commands above kInputStride that all connections are sending, and for large blocking
  /// commands while they wait. Others are refused.
  std::uint64_t long_input_bytes = std::uint64_t{1} << 30;
  ServiceIds services;
  /// What AUTH wants; empty: anybody may do everything.
  std::string password;
  /// If any file is named, the port accepts only TLS.
  TlsFiles tls;
};

class Proxy final : public dataplane::Stage, private statemachine::CompletionSink {
 public:
  /// Listens at once. `transport` is the client's; both live on the proxy's core.
  static Result<std::unique_ptr<Proxy>> create(const ProxyOptions& options,
                                               const statemachine::ClientOptions& client_options,
                                               const consensus::Configuration& configuration,
                                               dataplane::Transport& transport);
  ~Proxy() override;

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "proxy"; }
  int wait_descriptor() const override;

  std::uint16_t port() const { return port_; }
  const statemachine::PartitionedClient& client() const { return client_; }
  /// See Client::touch_memory().
  void touch_memory() { client_.touch_memory(); }
  const dataplane::Counters<ProxyCounter>& counters() const { return counters_; }
  /// Null without TLS.
  const TlsReloader* tls_reloader() const {
    return handshakes_ != nullptr ? &handshakes_->reloader() : nullptr;
  }

 private:
  /// Why a connection's input was not followed further.
  enum class Progress : std::uint8_t {
    kStarved,  // no whole command is left
    kQuantum,  // its share of this turn is used
    kWaiting,  // the cluster takes no command now
    kPaused,   // too many replies unread or outstanding
    kClosing,
  };
  static constexpr std::string_view kClientsMaxReply = "-ERR max number of clients reached\r\n";
  class InTransaction;
  struct Sessions {
    std::vector<statemachine::SessionHandle> handles;
    std::uint32_t next = 0;  // the one to try first
  };

  Proxy(const ProxyOptions& options, const statemachine::ClientOptions& client_options,
        const consensus::Configuration& configuration, dataplane::Transport& transport);

  // proxy.cc: turns and upkeep.
  Status listen();
  void keep_sessions(Sessions& sessions, std::uint32_t count, std::uint32_t window,
                     std::uint32_t reply_bytes, Nanos now);
  IndexQueue& queue_of(const Connection& connection) {
    return connection.wants_long ? waiting_long_ : waiting_;
  }
  void trim_memory(Nanos now);
  void retry_waiting(IndexQueue& waiting, Nanos now);
  std::uint32_t serve_publishers(Nanos now);
  std::uint32_t serve_ready(Nanos now);
  void serve_or_queue(Connection& connection, Nanos now);
  Nanos next_deadline(Nanos now, Nanos client_deadline) const;

  // proxy_connections.cc: the kernel's side of a connection.
  std::uint32_t take_events(Nanos now);
  void accept_some(Nanos now);
  Connection& admit(int descriptor, Nanos now);
  Progress serve(Connection& connection, Nanos now);
  Progress receive(Connection& connection, Nanos now);
  // These two return the bytes moved, or nothing if the connection has failed.
  std::optional<std::size_t> read_plain(Connection& connection, std::span<char> into);
  std::optional<std::size_t> write_plain(Connection& connection);
  bool grow_input(Connection& connection);
  void keep_input(Connection& connection, std::string_view left);
  void empty_input(Connection& connection);
  void give_back_input(Connection& connection);
  std::string_view stored_input(const Connection& connection) const;
  void flush_dirty(Nanos now);
  void flush(Connection& connection, Nanos now);
  void close_after_replies(Connection& connection, ProxyCounter reason);
  void abort(Connection& connection, ProxyCounter reason);
  void destroy(Connection& connection, ProxyCounter reason);
  void mark_ready(Connection& connection);
  void mark_dirty(Connection& connection);

  // proxy_tls.cc: what is different on a TLS port.
  void begin_handshake(int descriptor, Nanos now);
  void continue_handshakes(Nanos now);
  std::optional<std::size_t> read_tls(Connection& connection, std::span<char> into);
  std::optional<std::size_t> write_tls(Connection& connection);

  // proxy_room.cc: how much reply memory each connection may hold.
  std::uint64_t reply_room() const;
  bool room_is_short() const;
  static std::uint8_t long_reply_units(const Connection& connection, std::uint32_t bytes_max);
  bool may_take_command(Connection& connection);
  bool has_room_for(std::uint64_t tag, std::uint64_t bytes) override;
  void note_value(std::uint32_t bytes);
  void watch_stalled(Connection& connection, Nanos now);
  void drop_stalled(Nanos now);
  void resume_paused();

  // proxy_transactions.cc: MULTI and EXEC, and how the cluster's answers are written.
  bool control_transaction(Connection& connection, const CommandInfo& command, Nanos now);
  bool run_transaction(Connection& connection, Nanos now);
  bool queue_command(Connection& connection, const CommandInfo& command, Nanos now);
  bool run_info(Connection& connection, const CommandInfo& command, Nanos now);
  statemachine::SubmitOutcome submit_transaction(Connection& connection, Transaction& transaction,
                                                 ReplyShape shape, Nanos now);
  bool queue_local(Transaction& transaction, const CommandInfo& command);
  std::span<const char> flatten(ByteChain& notes);
  void render(Connection& connection, Slot& slot, const statemachine::Completion& completion,
              Nanos now, RespWriter& writer);

  // proxy_commands.cc.
  Progress run(Connection& connection, std::string_view input, std::size_t& consumed, Nanos now);
  // These are false when the connection must wait, and the command be looked at again.
  bool execute(Connection& connection, Nanos now);
  bool execute_known(Connection& connection, const CommandInfo& command, Nanos now);
  bool execute_local(Connection& connection, const CommandInfo& command, Nanos now);
  void choose_replies(Connection& connection, std::string_view mode);
  template <typename Commands>
  std::uint32_t place_of(std::uint8_t service, const Commands& commands);
  bool submit_request(Connection& connection, Nanos now);
  bool overtakes_read(Connection& connection, const CommandInfo* command);
  void note_read(Connection& connection, const CommandInfo* command);
  struct Submission {
    std::uint32_t place;  // among partitions
    std::uint8_t service;
    std::uint8_t flags;
    std::uint32_t body_bytes;
    std::uint32_t reply_bytes_likely;
    PublishLoad publish_load;
  };
  statemachine::SubmitOutcome submit(Connection& connection, const Submission& what, Nanos now,
                                     std::uint32_t& slot, std::span<std::byte>& body);
  statemachine::SubmitOutcome wait_or_refuse(Connection& connection);
  void reject(Connection& connection, std::string_view error);
  void reject_arity(Connection& connection, const CommandInfo& command);
  void reject_unknown(Connection& connection, const CommandInfo* container);

  // proxy_administration.cc: statistics, CONFIG SET for the cluster, and CLIENT KILL.
  bool execute_recorded(Connection& connection, const CommandInfo& command, Nanos now);
  void record_completion(const statemachine::Completion& completion, bool wrote_error, Nanos now);
  bool set_cluster_parameter(Connection& connection, const CommandInfo& command,
                             std::size_t argument, Nanos now);
  void kill_clients(Connection& caller);

  // proxy_watch.cc: WATCH, and what EXEC makes of it.
  bool watch(Connection& connection, Nanos now);
  void keep_watched(Connection& connection, const statemachine::Completion& completion);
  bool add_watched(Connection& connection);
  void forget_watched(Connection& connection);

  // proxy_level.cc: what has to wait for the cluster's feature level.
  enum class Gate : std::uint8_t {
    kOpen,     // The command goes on.
    kWait,     // The connection must wait, and the command be looked at again.
    kRefused,  // The command was answered with an error.
  };
  Gate pass_level(Connection& connection, redis::LevelUse use, Nanos now) {
    if (use == redis::LevelUse::kNone || level_.is_reached()) return Gate::kOpen;
    return ask_level(connection, use, now);
  }
  Gate ask_level(Connection& connection, redis::LevelUse use, Nanos now);
  Gate pass_level_locally(Connection& connection, const CommandInfo& command, Nanos now);
  void probe_level(Nanos now);
  void learn_level(const statemachine::Completion& completion, Nanos now);
  static constexpr std::uint64_t kLevelTag = std::uint64_t{16} << 32 | kNone;

  // proxy_waiting.cc: blocking commands and pub/sub.
  class Outlet;
  std::unique_ptr<ConnectionOutlet> make_outlet();
  Gate prepare_to_park(Connection& connection, Nanos now);
  bool start_blocking(Connection& connection, Nanos now);
  bool change_subscriptions(Connection& connection, const CommandInfo& command, Nanos now);
  bool answer_in_subscriber_mode(Connection& connection, const CommandInfo& command);
  bool reset(Connection& connection);
  void unblock_client(Connection& caller);
  void on_hints(std::span<const std::uint64_t> topics, Nanos now) override;

  // proxy_time.cc: what makes keys expire.
  void tell_time(const statemachine::SessionHandle* session, std::uint32_t place,
                 std::uint32_t stream, Nanos now);
  bool time_is_settled() const {
    return options_.services.kv == 0 || (time_.known() && !repair_undecided_ && !repairing_time_);
  }
  void watch_time(Nanos now);
  void repair_time(Nanos now);
  bool submit_own(const statemachine::kv::KvRequest& request, std::uint64_t tag, Nanos now);
  void learn_time(const statemachine::Completion& completion, Nanos now);

  // proxy_replies.cc: replies of the proxy's own, and those of the cluster.
  template <typename Write>
  void answer(Connection& connection, Write write) {
    RespWriter writer = begin_answer(connection);
    write(writer);
    end_answer(connection, writer);
  }
  RespWriter begin_answer(Connection& connection);
  void end_answer(Connection& connection, const RespWriter& writer);
  void answer_ok(Connection& connection);
  void answer_error(Connection& connection, std::string_view error);
  void answer_too_large(Connection& connection, std::uint32_t bytes);
  void answer_not_taken(Connection& connection);
  std::uint32_t take_slot(Connection& connection);
  void give_back(std::uint32_t slot);
  void pop_slot(Connection& connection);
  void append_slot(Connection& connection, std::uint32_t slot);
  void keep_reply(Slot& slot, ByteChain& reply);
  void deliver_done(Connection& connection);
  void complete(const statemachine::Completion& completion, Nanos now);
  void check_output(Connection& connection, const RespWriter& writer);
  void on_completions(std::span<const statemachine::Completion> completions, Nanos now) override;

  char* input_block(const Connection& connection) const;

  const ProxyOptions options_;
  const std::uint32_t value_body_bytes_;  // what is longer goes to the cluster in pieces
  statemachine::PartitionedClient client_;
  const int transport_descriptor_;
  int epoll_ = -1;
  int listener_ = -1;
  Nanos accept_again_at_ = kNever;
  std::uint16_t port_ = 0;
  bool started_ = false;

  Sessions sessions_;
  Sessions long_sessions_;  // each takes one long command at a time; others need not wait for it
  Nanos sessions_checked_at_ = 0;
  bool cluster_silent_ = false;  // it let a command's time pass; until it answers one, do not wait

  ClusterLevel level_;
  ClusterTime time_;
  /// Any key will do, because all classes have a clock. `annulus dev` reads this one when it
  /// starts, so a loading replica is asked for one class instead of two.
  static constexpr std::string_view kClockKey = "annulus:ready";
  static constexpr Nanos kLongAgo = -3'600 * kSecond;
  std::vector<Nanos> time_told_at_;   // last, to each partition, and to all
  Nanos expiry_set_at_ = kLongAgo;    // by a command of this proxy, last
  Nanos status_asked_at_ = kLongAgo;  // of the cluster, last
  bool status_wanted_ = false;        // by a command, to learn whether any key expires
  bool status_pending_ = false;       // or a reading of the clock
  bool status_known_ = false;
  bool replicas_read_clock_ = true;  // Those of earlier releases do not know KvOp::kReadClock.
  bool repair_undecided_ = false;
  Nanos skew_checked_at_ = kLongAgo;
  Nanos time_repaired_at_ = kLongAgo;
  bool repair_wanted_ = false;
  bool repairing_time_ = false;
  bool expiry_in_use_ = false;  // as the cluster said last

  PartitionBudget room_;

  std::uint64_t long_input_budget_ = options_.long_input_bytes;
  const std::unique_ptr<ConnectionOutlet> outlet_ = make_outlet();
  BlockedCommands blocked_{client_,  options_.services.kv, time_,
                           *outlet_, options_.deadline,    long_input_budget_};
  Subscribers subscribers_{client_, options_.services.kv, options_.clients_max, time_, *outlet_};

  ChunkPool chunks_;
  std::uint32_t longest_value_ = 0;  // ever sent or received, more or less
  std::vector<Slot> slots_;
  std::vector<CommandTrace> traces_ = std::vector<CommandTrace>(slots_.size());  // by slot
  std::uint32_t slots_free_ = kNone;
  PublishThrottle publishers_{
      client_,
      time_,
      {options_.services.kv, options_.clients_max, slots_.size(), options_.deadline}};
  std::vector<Connection> connections_;
  std::vector<std::uint32_t> connections_free_;
  std::uint64_t connection_id_last_ = 0;
  char* input_blocks_ = nullptr;
  Nanos memory_trimmed_at_ = 0;

  IndexQueue ready_;         // have input to look at
  IndexQueue waiting_;       // stopped at a command that the cluster did not take, oldest first
  IndexQueue waiting_long_;  // the same for long ones, which others need not wait for
  IndexQueue dirty_;         // have replies to send, or are to be closed
  IndexQueue stalled_;       // have replies that the kernel did not take, longest first
  struct Stall {
    Nanos since;
    std::uint64_t id;
    std::uint64_t bytes_read;
  };
  std::vector<Stall> stalls_;      // of each connection in stalled_
  IndexQueue paused_;              // have commands that wait until there is room for their replies
  std::uint32_t paused_free_ = 0;  // fewest free chunks since these were looked at

  dataplane::Counters<ProxyCounter> counters_;
  std::unique_ptr<TlsHandshakes> handshakes_;  // null without TLS
  LocalCommands local_;
  // Used within one call at a time; kept here because of their size.
  std::unique_ptr<Arguments> arguments_;
  std::unique_ptr<Request> request_;
  ByteChain scratch_reply_;
  std::array<epoll_event, 256> events_;
  std::array<char, kInputStride> scratch_;
  std::vector<char> notes_;        // of the transaction that is being answered
  std::vector<std::byte> placed_;  // a body, to see where it belongs
  std::array<char, 4'096 + 65'536> receive_buffer_;
};

}  // namespace annulus::proxy
