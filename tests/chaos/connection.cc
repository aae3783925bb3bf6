#include "tests/chaos/connection.h"

#include <sys/socket.h>

#include <cerrno>

#include "tests/chaos/codec.h"

namespace annulus::chaos {

void Connection::submit(Transaction transaction) {
  CHECK(is_open() && !subscribes_);
  Transaction& recorded = record(std::move(transaction), history_);
  if (first_ == 0) first_ = recorded.id;
  recorded.client = server_;
  recorded.connection = first_;
  const auto commands = commands_of(recorded);
  for (const auto& words : commands) tools::append_command({words.begin(), words.end()}, output_);
  pending_.push_back({&recorded, commands.size()});
}

void Connection::poll(std::vector<const Transaction*>& ended) {
  if (!is_open()) return open();
  if (pending_.empty() && !subscribes_) return;
  const bool is_alive = transfer(link_->descriptor(), output_, input_);
  while (take_replies(ended)) {
  }
  if (is_alive) return;
  for (const Pending& each : pending_) ended.push_back(each.transaction);
  pending_.clear();
  link_.reset();
  ++losses_;
}

void Connection::open() {
  if (run_time() < connect_at_) return;
  connect_at_ = run_time() + 50 * kMillisecond;
  auto link = network_.connect(server_);
  if (!link) return;
  link_ = std::move(link).value();
  first_ = 0;
  input_.clear();
  output_ = subscribes_ ? "PSUBSCRIBE __keyevent@0__:*\r\n" : "";
}

bool transfer(int socket, std::string& output, std::string& input) {
  if (!output.empty()) {
    // recv() reports a broken connection too, after the replies that have still arrived.
    const ssize_t sent = send(socket, output.data(), output.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
    if (sent > 0) output.erase(0, sent);
  }
  for (char part[65'536];;) {
    const ssize_t received = recv(socket, part, sizeof part, MSG_DONTWAIT);
    if (received <= 0) return received < 0 && errno == EAGAIN;
    input.append(part, received);
  }
}

bool Connection::take_replies(std::vector<const Transaction*>& ended) {
  if (pending_.empty() && !subscribes_) return false;
  std::string_view rest = input_;
  std::vector<Reply> replies;
  while (replies.size() < (subscribes_ ? 1 : pending_.front().commands)) {
    std::optional<Reply> reply = take_reply(rest);
    if (!reply) return false;
    replies.push_back(std::move(*reply));
  }
  if (subscribes_) {
    messages_ += !replies[0].elements.empty() && replies[0].elements[0].text == "pmessage";
    if (replies[0].type == '-') shutdown(link_->descriptor(), SHUT_RDWR);  // It subscribes again.
  } else {
    Transaction& transaction = *pending_.front().transaction;
    pending_.pop_front();
    transaction.ended = run_time();
    decode_replies(replies, !pending_.empty(), transaction);
    ended.push_back(&transaction);
  }
  input_.erase(0, input_.size() - rest.size());
  return true;
}

}  // namespace annulus::chaos
