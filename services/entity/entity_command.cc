#include "services/entity/entity_command.h"

#include <algorithm>
#include <new>

#include "services/entity/invocation.h"
#include "services/kv/kv_key_space.h"

namespace annulus::statemachine::entity {

EntityCommand::EntityCommand(const EntityService& service, std::span<const std::byte> body)
    : body_(kv::as_text(body)) {
  if (body.size() > EntityService::kMessageBytesMax) {
    error_.emplace(
        CommandStatus::kTooLarge,
        Invocation::describe_size("the command", body.size(), EntityService::kMessageBytesMax));
  } else if (is_request(body_)) {
    describe_request();
  } else {
    try {
      describe_target(target_.emplace(service.target(body_)));
    } catch (...) {
      error_.emplace(CommandStatus::kMalformed, text_of_current_exception());
    }
  }
}

void EntityCommand::describe_request() {
  request_ = parse_request(body_);
  if (request_ == nullptr) {
    error_.emplace(CommandStatus::kMalformed, std::string(kReservedBytes));
  } else if (request_->reads_events()) {
    describe_target(target_.emplace(EntityService::Target::read(request_->entity(body_))));
  } else if (request_->is_of_consumer()) {
    describe_target(target_.emplace(EntityService::Target::write(request_->entity(body_))));
  } else if (request_->kind == RequestKind::kRunTimers) {
    const auto key_class = static_cast<std::uint32_t>(request_->number);
    route_ = {key_class, key_class, kGrowthAllowance + request_->count};
    writes_ = true;
  } else {
    route_ = {0, kv::kKeyClasses - 1};
    writes_ = request_->kind == RequestKind::kTick;
  }
}

void EntityCommand::describe_target(const EntityService::Target& target) {
  const std::span<const std::string> names = target.entities();
  if (names.size() > EntityService::kEntitiesMax) {
    error_.emplace(
        CommandStatus::kTooLarge,
        "the command names more than " + std::to_string(EntityService::kEntitiesMax) + " entities");
    return;
  }
  Route classes{kv::kKeyClasses - 1, 0};
  for (const std::string& name : names) {
    if (name.size() > EntityService::kNameBytesMax) {
      error_.emplace(CommandStatus::kTooLarge,
                     Invocation::describe_size("the name of an entity", name.size(),
                                               EntityService::kNameBytesMax));
      return;
    }
    const std::uint32_t key_class = kv::class_of(entity_hash(name));
    classes.first_class = std::min(classes.first_class, key_class);
    classes.last_class = std::max(classes.last_class, key_class);
  }
  route_ = classes;
  writes_ = target.writes();
  if (!writes_) return;
  const std::uint32_t extra = 2 * static_cast<std::uint32_t>(body_.size()) +
                              std::min(target.extra_growth(), kExtraGrowthBytesMax);
  call_growth_max_ = EntityService::kGrowthBytesMax + extra;
  route_.growth = kGrowthAllowance + extra +
                  static_cast<std::uint32_t>(names.size() - 1) * ClassTimers::kGrowthBytesMax;
}

std::string text_of_current_exception() {
  constexpr std::size_t kTextBytesMax = 1'024;
  try {
    throw;
  } catch (const std::bad_alloc&) {
    throw;
  } catch (const std::exception& thrown) {
    return std::string(std::string_view(thrown.what()).substr(0, kTextBytesMax));
  } catch (...) {
    return "the service threw something that is no std::exception";
  }
}

}  // namespace annulus::statemachine::entity
