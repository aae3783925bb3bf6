#include "tests/chaos/pipeline.h"

#include <algorithm>
#include <utility>

#include "tests/chaos/connection.h"

namespace annulus::chaos {

bool Pipeline::connect() {
  if (is_open() || run_time() < connect_at_) return false;
  connect_at_ = run_time() + 50 * kMillisecond;
  auto link = network_.connect(server_);
  if (!link) return false;
  socket_ = std::move(link).value();
  output_.clear();
  input_.clear();
  pending_.clear();
  return true;
}

void Pipeline::send(const std::vector<std::string>& words, Handler handler) {
  CHECK(is_open());
  tools::append_command({words.begin(), words.end()}, output_);
  pending_.push_back({run_time(), std::move(handler)});
}

void Pipeline::subscribe(const std::vector<std::string>& words, Handler handler) {
  CHECK(is_open() && pending_.empty());
  tools::append_command({words.begin(), words.end()}, output_);
  on_message_ = std::move(handler);
}

Status Pipeline::poll() {
  if (!socket_) return {};
  bool is_alive = transfer(socket_->descriptor(), output_, input_);
  std::string_view rest = input_;
  std::size_t taken = 0;
  Status status;
  for (std::optional<Reply> reply; is_alive && status && (reply = take_reply(rest));) {
    taken = input_.size() - rest.size();
    if (!pending_.empty()) {
      status = on_answer(*reply);
    } else if (on_message_ && reply->type != '-') {
      on_message_(*reply, {.end = run_time()});
    } else {
      is_alive = false;  // The proxy has refused the subscription, or has no room for the client.
    }
  }
  input_.erase(0, taken);
  if (!is_alive) socket_.reset();
  return status;
}

Status Pipeline::on_answer(const Reply& reply) {
  const Pending pending = std::move(pending_.front());
  pending_.pop_front();
  const auto nested = std::ranges::find(reply.elements, '-', &Reply::type);
  const Reply& first = nested != reply.elements.end() ? *nested : reply;
  if (first.type == '-') {
    return is_caused_by_fault(first.text) ? Status{} : Error{std::string(first.text)};
  }
  if (pending.handler) pending.handler(reply, {pending.sent, run_time()});
  return {};
}

}  // namespace annulus::chaos
