// One connection to a server's Redis port. It pipelines transactions, records their outcomes, and
// reconnects without ever repeating one.
#pragma once

#include "tests/chaos/network.h"

namespace annulus::chaos {

/// Sends and receives what it can without waiting. Returns false if the connection is lost.
bool transfer(int socket, std::string& output, std::string& input);

class Connection {
 public:
  Connection(const Network& network, std::uint32_t server, History& history)
      : network_(network), server_(server), history_(history) {}

  /// Makes this a connection that only receives keyspace notifications.
  void subscribe() { subscribes_ = true; }
  bool is_open() const { return link_.has_value(); }
  /// The connection must be open. The next poll() sends the transaction.
  void submit(Transaction transaction);
  /// Adds the transactions that have ended to `ended`.
  void poll(std::vector<const Transaction*>& ended);

  std::size_t outstanding() const { return pending_.size(); }
  std::uint64_t losses() const { return losses_; }
  std::uint64_t messages() const { return messages_; }

 private:
  struct Pending {
    Transaction* transaction;
    std::size_t commands;
  };

  void open();
  bool take_replies(std::vector<const Transaction*>& ended);

  const Network& network_;
  const std::uint32_t server_;
  History& history_;
  bool subscribes_ = false;
  std::optional<tools::RedisLink> link_;
  TransactionId first_ = 0;  // The first transaction after each connect names the connection.
  Nanos connect_at_ = 0;
  std::string output_;
  std::string input_;
  std::deque<Pending> pending_;
  std::uint64_t losses_ = 0;
  std::uint64_t messages_ = 0;
};

}  // namespace annulus::chaos
