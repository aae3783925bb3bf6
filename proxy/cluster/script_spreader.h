// Stores the text of an EVAL in all groups of replicas, because clients send only its digest from
// then on, also with the keys of other groups. The connection takes its next command once that is
// ordered. A group that is down holds up nothing, and finds the text in the log later.
#pragma once

#include <cstdint>
#include <map>
#include <string_view>
#include <unordered_set>
#include <utility>
#include <vector>

#include "proxy/cluster/background_job.h"
#include "proxy/cluster/session_pool.h"
#include "proxy/connections/connection_table.h"

namespace annulus::proxy {

class ScriptSpreader final : public BackgroundJob {
 public:
  ScriptSpreader(ThreadState& state, statemachine::Client& client, SessionPool& sessions,
                 ConnectionTable& connections)
      : state_(state), client_(client), sessions_(sessions), connections_(connections) {}

  /// Takes a command that has just been sent or queued, and may park its connection.
  void on_command(Connection& connection, const CommandInfo& command, redis::Arguments arguments,
                  Nanos now) {
    if (!client_.has_places()) return;
    if (command.name == "eval") spread(connection, arguments[1], now);
    if (command.name == "script|flush") stored_.clear();
  }

  void poll(Nanos now) override {
    if (!texts_.empty()) send(now);
  }
  Nanos deadline(Nanos now) const override { return texts_.empty() ? kNever : now + kMillisecond; }
  void on_answer(const statemachine::Completion& completion, Nanos now) override;

 private:
  struct Text {
    std::vector<std::byte> body;
    /// A connection is gone if it no longer has the id beside it.
    std::vector<std::pair<Connection*, std::uint64_t>> waiters;
    Nanos ends_at = 0;
    bool is_sent = false;
  };
  using Texts = std::map<std::uint64_t, Text>;

  void spread(Connection& connection, std::string_view script, Nanos now);
  bool may_skip(std::uint64_t hash, Nanos now);
  void send(Nanos now);
  Texts::iterator finish(Texts::iterator text);

  ThreadState& state_;
  statemachine::Client& client_;
  SessionPool& sessions_;
  ConnectionTable& connections_;
  // These two go by the hashes of the texts, which are also the ids of the commands.
  Texts texts_;
  std::unordered_set<std::uint64_t> stored_;
  Nanos forgets_at_ = 0;
  std::uint64_t repeats_ = 0;  // of texts in `stored_`
};

}  // namespace annulus::proxy
