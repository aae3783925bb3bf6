// Hands the commands that make a client wait to BlockedCommands and Subscribers, and gives those
// their access to connections.
#include <algorithm>
#include <string>

#include "proxy/proxy.h"
#include "proxy/resp/reply.h"
#include "statemachine/services/kv/redis/errors.h"

namespace annulus::proxy {

class Proxy::Outlet final : public ConnectionOutlet {
 public:
  explicit Outlet(Proxy& proxy) : proxy_(proxy) {}

  void send(Connection& connection, std::string_view resp) override {
    write(connection, [resp](RespWriter& writer) { writer.encoded(resp); });
  }
  void send_answer(Connection& connection, const statemachine::Completion& completion) override {
    write(connection, [&completion](RespWriter& writer) {
      render_reply(ReplyShape::kResp, completion.status, completion.reply, writer);
    });
  }
  bool is_too_slow(const Connection& connection, std::size_t message_bytes) const override {
    // Copies of a long message must leave memory for the replies of other clients.
    const ChunkPool& chunks = proxy_.chunks_;
    if (chunks.available() / 2 < message_bytes / Chunk::kBytes) return true;
    const bool is_pressed = connection.write_blocked && proxy_.room_is_short();
    return connection.out.bytes() >
           (is_pressed ? kSubscriberOutputBytesMax / 32 : kSubscriberOutputBytesMax);
  }
  void tell_time(const Connection& connection, std::uint32_t place, Nanos now) override {
    proxy_.tell_time(nullptr, place, connection.index, now);
  }
  void resume(Connection& connection) override {
    connection.parked = false;
    proxy_.mark_dirty(connection);
  }
  void disconnect(Connection& connection, ProxyCounter reason, bool at_once) override {
    at_once ? proxy_.abort(connection, reason) : proxy_.close_after_replies(connection, reason);
  }

 private:
  template <typename Write>
  void write(Connection& connection, const Write& write_to) {
    RespWriter writer(connection.out, proxy_.chunks_, connection.resp3,
                      &proxy_.local_.server().statistics().errors());
    write_to(writer);
    proxy_.mark_dirty(connection);
    proxy_.check_output(connection, writer);
  }

  Proxy& proxy_;
};

std::unique_ptr<ConnectionOutlet> Proxy::make_outlet() { return std::make_unique<Outlet>(*this); }

/// A parked connection has no slots, so its earlier commands have to be answered first.
Proxy::Gate Proxy::prepare_to_park(Connection& connection, Nanos now) {
  connection.settling = connection.pending != 0;
  if (connection.settling) return Gate::kWait;
  const Gate level = pass_level(connection, redis::LevelUse::kRequires, now);
  if (level != Gate::kOpen) return level;
  if (time_is_settled()) {
    connection.refuse_next = false;
    counters_[ProxyCounter::kCommandsReplicated].add();
    return Gate::kOpen;
  }
  connection.wants_long = false;
  if (wait_or_refuse(connection) == statemachine::SubmitOutcome::kBusy) return Gate::kWait;
  answer_not_taken(connection);
  return Gate::kRefused;
}

/// The request is prepared.
bool Proxy::start_blocking(Connection& connection, Nanos now) {
  if (const Gate gate = prepare_to_park(connection, now); gate != Gate::kOpen) {
    return gate == Gate::kRefused;
  }
  const std::uint32_t place = place_of(request_->service(), *request_);
  if (place == statemachine::PartitionMap::kNowhere) {
    answer_error(connection, kCrossSlot);
    return true;
  }
  tell_time(nullptr, place, connection.index, now);
  std::vector<std::byte> body(request_->body_bytes());
  request_->encode(body);
  const std::string_view error = blocked_.start(connection, place, std::move(body), now);
  if (!error.empty()) answer_error(connection, error);
  return true;
}

bool Proxy::change_subscriptions(Connection& connection, const CommandInfo& command, Nanos now) {
  if (const Gate gate = prepare_to_park(connection, now); gate != Gate::kOpen) {
    return gate == Gate::kRefused;
  }
  ChannelKind kind = command.name.starts_with('p') ? ChannelKind::kPattern : ChannelKind::kChannel;
  if (command.name == "ssubscribe" || command.name == "sunsubscribe") {
    kind = ChannelKind::kShardChannel;
  }
  const auto names = arguments_->all().subspan(1);
  if (command.id == CommandId::kUnsubscribe) {
    subscribers_.unsubscribe(connection, kind, names, now);
  } else if (const std::string error = subscribers_.subscribe(connection, kind, names, now);
             !error.empty()) {
    answer_error(connection, error);
  }
  return true;
}

/// In RESP2 a client could not tell other replies from messages. Returns true if the command was
/// answered here.
bool Proxy::answer_in_subscriber_mode(Connection& connection, const CommandInfo& command) {
  constexpr std::array kAllowed = {CommandId::kSubscribe, CommandId::kUnsubscribe, CommandId::kQuit,
                                   CommandId::kReset, CommandId::kPing};
  if (std::ranges::find(kAllowed, command.id) == kAllowed.end()) {
    reject(connection, "ERR Can't execute '" + std::string(command.name) +
                           "': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are "
                           "allowed in this context");
    return true;
  }
  if (command.id != CommandId::kPing || arguments_->size() > 2) return false;
  answer(connection, [this](RespWriter& writer) {
    writer.array(2);
    writer.bulk("pong");
    writer.bulk(arguments_->size() == 2 ? (*arguments_)[1] : "");
  });
  return true;
}

bool Proxy::reset(Connection& connection) {
  connection.settling = connection.pending != 0;
  if (connection.settling) return false;
  subscribers_.forget(connection);
  connection.transaction.clear(chunks_);
  forget_watched(connection);
  connection.database = 0;
  connection.name.clear();
  connection.resp3 = connection.logged_in = connection.stale_reads = false;
  connection.reply_off = connection.reply_skip_next = false;
  answer(connection, [](RespWriter& writer) { writer.simple("RESET"); });
  return true;
}

void Proxy::unblock_client(Connection& caller) {
  const auto arguments = arguments_->all();
  if (arguments.size() > 4) {
    return answer_error(caller, "ERR unknown subcommand or wrong number of arguments for '" +
                                    std::string(arguments[1]) + "'. Try CLIENT HELP.");
  }
  const bool with_error = arguments.size() == 4 && equals_ignoring_case(arguments[3], "ERROR");
  if (arguments.size() == 4 && !with_error && !equals_ignoring_case(arguments[3], "TIMEOUT")) {
    return answer_error(caller, "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
  }
  std::int64_t id = 0;
  if (!redis::parse_integer(arguments[2], id)) return answer_error(caller, redis::kNotInteger);
  const auto target =
      std::ranges::find(connections_, static_cast<std::uint64_t>(id), &Connection::id);
  const bool is_blocked = target != connections_.end() && target->blocked;
  if (is_blocked) blocked_.unblock(*target, with_error);
  answer(caller, [is_blocked](RespWriter& writer) { writer.integer(is_blocked ? 1 : 0); });
}

void Proxy::on_hints(std::span<const std::uint64_t> topics, Nanos now) {
  for (const std::uint64_t topic : topics) {
    blocked_.on_hint(topic, now);
    subscribers_.member().on_hint(topic);
  }
}

}  // namespace annulus::proxy
