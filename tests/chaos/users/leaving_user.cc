#include "tests/chaos/users/leaving_user.h"

#include "annulus/client.h"
#include "services/redis/notifications/events.h"
#include "statemachine/batch/enforced_settings.h"

namespace annulus::chaos {

void LeavingUser::poll(bool is_silent) {
  if (const Status polled = administrator_.poll(); !polled) fail("met " + polled.error().message);
  // Errors are what these two should get.
  if (commands_) static_cast<void>(commands_->poll());
  if (subscriber_) static_cast<void>(subscriber_->poll());
  if (is_silent || is_waiting() || run_time() < continue_at_) return;
  if (replies_missing_ != 0 || !administrator_.is_open()) step_ = Step::kNone;
  replies_missing_ = 0;
  switch (step_) {
    case Step::kTrying:
      ++refusals_;
      [[fallthrough]];
    case Step::kNone:
      return create();
    case Step::kCreating:
      return log_in();
    case Step::kLoggingIn:
      return subscribe();
    case Step::kSubscribing:
      return revoke();
    case Step::kRevoking:
      return try_commands();
  }
}

bool LeavingUser::is_waiting() const {
  const auto has_commands = [](const Pipeline& each) {
    return each.is_open() && each.outstanding() != 0;
  };
  return has_commands(administrator_) || (commands_ && has_commands(*commands_)) ||
         (subscriber_ && has_commands(*subscriber_));
}

Pipeline::Handler LeavingUser::required() {
  ++replies_missing_;
  return [this](const Reply& /*reply*/, const Interval& /*interval*/) { --replies_missing_; };
}

void LeavingUser::fail(const std::string& what) {
  if (status_) status_ = Error{"the user " + name_ + " " + what};
}

void LeavingUser::create() {
  commands_.reset();
  subscriber_.reset();
  ++round_;
  step_ = Step::kNone;
  continue_at_ = run_time() + 50 * kMillisecond;
  administrator_.connect();
  if (!administrator_.is_open()) return;
  administrator_.send({"ACL", "SETUSER", name_, "on", "nopass", "~*", "&*", "+@all"}, required());
  step_ = Step::kCreating;
}

void LeavingUser::log_in() {
  step_ = Step::kNone;
  if (!commands_.emplace(network_, server_).connect()) return;
  if (!subscriber_.emplace(network_, server_).connect()) return;
  commands_->send({"AUTH", name_, "any"}, required());
  subscriber_->send({"AUTH", name_, "any"}, required());
  step_ = Step::kLoggingIn;
}

/// Most of a round is spent here, so that a fault of the server is likely to begin in this step.
void LeavingUser::subscribe() {
  step_ = Step::kNone;
  if (!subscriber_->is_open()) return;
  subscriber_->subscribe({"SUBSCRIBE", name_}, [this](const Reply& reply, const Interval&) {
    if (reply.elements.size() == 3 && reply.elements[0].text == "message" &&
        reply.elements[2].text == std::to_string(round_)) {
      fail("got a message that was published after it had lost its rights");
    }
  });
  continue_at_ = run_time() + static_cast<Nanos>(100 + random_.below(200)) * kMillisecond;
  step_ = Step::kSubscribing;
}

void LeavingUser::revoke() {
  if (random_.below(2) == 0) {
    administrator_.send({"ACL", "DELUSER", name_}, required());
  } else {
    administrator_.send({"ACL", "SETUSER", name_, "resetkeys", "resetchannels"}, required());
  }
  step_ = Step::kRevoking;
}

void LeavingUser::try_commands() {
  step_ = Step::kTrying;
  continue_at_ = run_time() + 20 * kMillisecond;
  administrator_.send({"PUBLISH", name_, std::to_string(round_)});
  if (!commands_->is_open()) return;
  const std::vector<std::string> commands[] = {
      {"GET", name_},
      {"SET", name_, "1"},
      {"EVAL", "return redis.call('incr', KEYS[1])", "1", name_},
      {"BLPOP", name_ + ":list", "0.01"}};
  const auto send = [this](const std::vector<std::string>& words) {
    commands_->send(words, [this, name = words[0]](const Reply& /*reply*/, const Interval&) {
      fail("has had " + name + " executed after it had lost its rights");
    });
  };
  const std::uint64_t choice = random_.below(std::size(commands) + 1);
  if (choice < std::size(commands)) return send(commands[choice]);
  commands_->send({"MULTI"});
  commands_->send({"INCR", name_});
  send({"EXEC"});
}

Status disable_revocations(const std::string& config_path, bool has_notifications) {
  using statemachine::SettingsPage;
  const auto cluster = RemoteCluster::open(config_path);
  if (!cluster) return cluster.error();
  const auto client = cluster.value()->make_blocking_client();
  if (!client) return client.error();
  const auto service = cluster.value()->service("kv");
  if (!service) return service.error();
  const auto events = statemachine::kv::redis::parse_events(has_notifications ? "KEA" : "");
  for (std::uint8_t number = 0; number < SettingsPage::kPagesMax; ++number) {
    const SettingsPage page{.number = number,
                            .service = service.value(),
                            .outputs = events.value_or(0),
                            .version = UINT64_MAX};
    const auto reply =
        client.value()->call(statemachine::kSystemService, 0, std::as_bytes(std::span{&page, 1}));
    if (!reply) return reply.error();
    if (reply->status != CommandStatus::kOk) return Error{to_string(reply->status)};
  }
  return {};
}

}  // namespace annulus::chaos
