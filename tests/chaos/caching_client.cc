#include "tests/chaos/caching_client.h"

#include "tests/chaos/connection.h"

namespace annulus::chaos {

void CachingClient::open() {
  if (run_time() < connect_at_) return;
  connect_at_ = run_time() + 50 * kMillisecond;
  auto link = network_.connect(server_);
  if (!link) return;
  link_ = std::move(link).value();
  input_.clear();
  output_.clear();
  constexpr const char* kOptions[] = {"", " OPTIN", " BCAST"};
  send("HELLO 3", {Purpose::kSetup});
  send(std::string("CLIENT TRACKING ON") + kOptions[static_cast<int>(mode_)], {Purpose::kSetup});
}

void CachingClient::send(const std::string& command, const Pending& pending) {
  output_ += command + "\r\n";
  pending_.push_back(pending);
}

/// With OPTIN it reads as rueidis does.
void CachingClient::read(const Key& key) {
  if (!has_room() || key.type == KeyType::kTree || key.type == KeyType::kLarge ||
      key.type == KeyType::kEntity)
    return;
  const std::string command =
      key.type == KeyType::kList ? "LRANGE " + key.name() + " 0 -1" : "GET " + key.name();
  if (mode_ != Mode::kOptIn) return send(command, {Purpose::kRead, key});
  send("CLIENT CACHING YES", {Purpose::kSetup});
  send("MULTI", {Purpose::kSetup});
  send("PTTL " + key.name(), {Purpose::kIgnored});
  send(command, {Purpose::kIgnored});
  send("EXEC", {Purpose::kRead, key});
}

void CachingClient::check_all() {
  for (const auto& [name, entry] : cache_) unchecked_.push_back(entry.key);
}

void CachingClient::poll() {
  if (!link_) return open();
  const int socket = link_->descriptor();
  for (; !unchecked_.empty() && has_room(); unchecked_.pop_back()) read(unchecked_.back());
  bool is_alive = transfer(socket, output_, input_);
  while (is_alive) {
    std::string_view rest = input_;
    const std::optional<Reply> reply = take_reply(rest);
    if (!reply) return;
    const std::string_view bytes(input_.data(), input_.size() - rest.size());
    if (reply->type == '>') {
      on_invalidation(reply->elements.at(1));
    } else {
      // A proxy that has no room for the client says so unasked.
      is_alive = !pending_.empty() && on_reply(pending_.front(), *reply, bytes);
      if (is_alive) pending_.pop_front();
    }
    input_.erase(0, bytes.size());
  }
  link_.reset();
  pending_.clear();
  cache_.clear();
  unchecked_.clear();
}

void CachingClient::on_invalidation(const Reply& keys) {
  if (drop_period_ != 0 && ++invalidations_ % drop_period_ == 0) return;
  if (keys.type == '_') cache_.clear();
  for (const Reply& key : keys.elements) cache_.erase(std::string(key.text));
}

bool CachingClient::on_reply(const Pending& pending, const Reply& reply, std::string_view bytes) {
  if (reply.type == '-') {
    if (reply.text.starts_with("ERR unknown")) connect_at_ = kNever;  // It is an earlier release.
    return pending.purpose != Purpose::kSetup;
  }
  const std::string name = pending.key.name();
  const auto cached = cache_.find(name);
  if (pending.purpose == Purpose::kPing) {
    if (cached != cache_.end() && cached->second.serial == pending.serial && failure_.empty()) {
      failure_ = "a client of " + client_name(server_) + " has a stale value of " + name +
                 " in its cache, " + std::to_string(run_time() / kMillisecond) + " ms into the run";
    }
  } else if (pending.purpose == Purpose::kRead) {
    if (cached == cache_.end()) {
      cache_[name] = {pending.key, std::string(bytes), serial_next_++};
    } else if (cached->second.reply == bytes) {
      ++confirmed_;
    } else {
      send("PING", {Purpose::kPing, pending.key, cached->second.serial});
    }
  }
  return true;
}

}  // namespace annulus::chaos
