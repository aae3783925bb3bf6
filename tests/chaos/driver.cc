#include "tests/chaos/driver.h"

namespace annulus::chaos {

void Driver::expect(const Status& status) {
  if (!status && !is_over()) report_.failures.push_back(status.error().message);
}

void Driver::set_idle(bool is_idle) {
  for (std::uint32_t client = 0; client <= kNativeClient; ++client) {
    load_->set_silent(client, is_idle);
  }
}

void Driver::sleep(Nanos duration) {
  for (const Nanos until = run_time() + duration; !is_over() && run_time() < until;) {
    const Nanos before = run_time();
    report_.interrupted = signals_.wait(1);
    if (const Nanos slept = run_time() - before; slept > 20 * kMillisecond) {
      report_.stalls.emplace_back(before, slept);
      stalled_ += slept;
    }
    expect(servers_.reap());
    if (load_ == nullptr) continue;
    load_->poll();
    for (const TimerClient& client : load_->timer_clients()) expect(client.status());
    if (auto& gateways = load_->gateways(); gateways && !gateways->ledger().failure.empty()) {
      expect(Error{gateways->ledger().failure});
    }
    for (LeavingUser& user : load_->leaving_users()) {
      user.poll(load_->is_silent(user.server()));
      expect(user.status());
    }
    if (load_->is_silent()) idle_until_ = run_time();
  }
}

void Driver::await(const std::string& what, const std::function<Status()>& attempt,
                   Urgency urgency) {
  Nanos patience = urgency == Urgency::kFailover ? patience_ / 4 : patience_;
  if (load_ == nullptr) patience += 60 * kSecond;  // The first start follows no fault.
  const Nanos begun = run_time();
  const Nanos deadline = begun - stalled_ + patience;
  for (Nanos pause = 10 * kMillisecond; !is_over(); pause = std::min(pause * 5 / 4, kSecond / 4)) {
    const bool is_last = run_time() - stalled_ > deadline;
    const Status status = attempt();
    // On a busy machine, a replica may need all its CPU time just to keep up with the full load.
    if (load_ != nullptr) load_->set_throttled(!status && run_time() > begun + 5 * kSecond);
    if (status) return;
    if (is_last) {
      expect(Error{"waited " + std::to_string(patience / kSecond) + " s for " + what + ": " +
                   status.error().message});
    }
    sleep(pause);
  }
}

void Driver::await_service(const std::string& what, const std::vector<std::uint32_t>& clients,
                           Urgency urgency) {
  for (const std::uint32_t client : clients) load_->set_silent(client, false);
  const auto all_served = [&, since = run_time()]() -> Status {
    for (const std::uint32_t client : clients) {
      if (load_->is_served_since(client, since)) continue;
      return Error{"reads or writes through " + client_name(client) + " do not succeed"};
    }
    return {};
  };
  await(what, all_served, urgency);
}

void Driver::await_recovery() {
  if (load_ != nullptr) await_service("the cluster to serve", {0, 1, 2, kNativeClient});
  for (std::uint32_t server = 0; server < kServers; ++server) {
    await("all nodes to be healthy", [&] { return servers_.check_health(server); });
  }
}

}  // namespace annulus::chaos
