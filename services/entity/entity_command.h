// Finds out from a body alone what it asks of an EntityEngine, what it touches, and how much it may
// add. Routing and execution both rest on this, so they cannot disagree. Any thread may use it.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "services/entity/entity_protocol.h"
#include "services/entity/timer_queue.h"
#include "statemachine/entity_service.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine::entity {

/// Below level 6, a command starts no further timer once its timers have added this much.
constexpr std::uint32_t kTimerGrowthBytes = 3 * 1'024;
/// What a write to one entity may add beyond twice its size: the timers before its last one, that
/// last timer, the call itself, and the entity's place in the index of timers.
constexpr std::uint32_t kGrowthAllowance =
    kTimerGrowthBytes + 2 * EntityService::kGrowthBytesMax + ClassTimers::kGrowthBytesMax;

class EntityCommand {
 public:
  /// The body must outlive this object.
  EntityCommand(const EntityService& service, std::span<const std::byte> body);

  std::string_view body() const { return body_; }
  /// If it has an error, it touches nothing, and belongs to key class 0.
  const std::optional<EntityService::Reply>& error() const { return error_; }
  /// It is null for a call of the service.
  const RequestHead* request() const { return request_; }
  /// It is empty for the requests that concern whole key classes.
  std::span<const std::string> entities() const {
    return target_ && !error_ ? target_->entities() : std::span<const std::string>();
  }
  bool writes() const { return writes_; }
  const Route& route() const { return route_; }
  /// Visits the key classes of a call or a timer request, and may repeat one.
  template <typename Visit>
  void for_each_class(const Visit& visit) const {
    if (route_.first_class == route_.last_class) return visit(route_.first_class);
    for (const std::string& name : entities()) visit(kv::class_of(entity_hash(name)));
  }
  /// What EntityService::execute() may add.
  std::uint32_t call_growth_max() const { return call_growth_max_; }

 private:
  void describe_request();
  void describe_target(const EntityService::Target& target);

  std::string_view body_;
  const RequestHead* request_ = nullptr;
  std::optional<EntityService::Reply> error_;
  std::optional<EntityService::Target> target_;
  bool writes_ = false;
  Route route_;
  std::uint32_t call_growth_max_ = 0;
};

/// Returns the text of the exception that is being handled. It rethrows std::bad_alloc, which other
/// replicas may not get, and which therefore must not decide a result.
std::string text_of_current_exception();

}  // namespace annulus::statemachine::entity
