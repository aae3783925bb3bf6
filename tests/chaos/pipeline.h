// A connection to a server's Redis port for commands that are not part of the history. Each command
// brings the handler of its reply. It never waits, and forgets its commands when it reconnects.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "tests/chaos/codec.h"
#include "tests/chaos/network.h"

namespace annulus::chaos {

class Pipeline {
 public:
  /// It is not called for an error.
  using Handler = std::function<void(const Reply& reply, const Interval& interval)>;

  Pipeline(const Network& network, std::uint32_t server) : network_(network), server_(server) {}

  /// Connects if that is due. Returns true if it has just done so.
  bool connect();
  bool is_open() const { return socket_.has_value(); }
  std::size_t outstanding() const { return pending_.size(); }
  /// The connection must be open.
  void send(const std::vector<std::string>& words, Handler handler = {});
  /// Sends a command whose replies, however many, go to `handler`.
  void subscribe(const std::vector<std::string>& words, Handler handler);
  /// Calls the handlers of the replies that have arrived. Fails with an error reply that no fault
  /// justifies.
  Status poll();

 private:
  struct Pending {
    Nanos sent = 0;
    Handler handler;
  };

  Status on_answer(const Reply& reply);

  const Network& network_;
  const std::uint32_t server_;
  std::optional<tools::RedisLink> socket_;
  Nanos connect_at_ = 0;
  std::string output_;
  std::string input_;
  std::deque<Pending> pending_;
  Handler on_message_;
};

}  // namespace annulus::chaos
