// One command for the replicas, ready to be sent: its service, flags and body, the shape of its
// reply, and the load that it is expected to cause. A RequestBuilder fills it, and the Submitter or
// a Transaction reads it. It refers to the arguments that it was made from, so it is used at once.
#pragma once

#include <cstdint>
#include <span>

#include "proxy/protocol/commands/command_table.h"
#include "proxy/protocol/commands/reply_shape.h"
#include "proxy/protocol/commands/service_request.h"
#include "services/btree/btree_codec.h"
#include "services/kv/kv_codec.h"
#include "services/redis/body.h"
#include "services/redis/notifications/events.h"
#include "services/redis/translation.h"

namespace annulus::proxy {

/// Ids of the two services in the cluster's config.
struct ServiceIds {
  std::uint8_t kv = 0;
  std::uint8_t btree = 0;  // 0: the cluster has none
};

/// What a command or a transaction may add to the log of a pub/sub hub; see PublishThrottle.
struct PublishLoad {
  std::uint32_t bytes = 0;    // of the commands that may publish; 0 if there is none
  std::uint32_t scripts = 0;  // among them, which may publish more than their own size
};

/// Replies are taken to hold no longer values until one is seen.
constexpr std::uint32_t kOrdinaryValueBytes = 48 * 1024;

class Request {
 public:
  /// `clock` outlives this.
  Request(ServiceIds services, redis::SenderClock& clock) : services_(services), native_(clock) {
    if (services_.kv == 0) services_.kv = kAbsentService;
  }

  /// The system service for what is an atomic command itself (FLUSHALL), and for a limit.
  std::uint8_t service() const { return service_; }
  std::uint8_t flags() const { return flags_; }  // of statemachine::CommandFlag
  ReplyShape shape() const { return shape_; }
  /// Its answer includes expired keys until a tick has removed them.
  bool counts_keys() const {
    return service_ == services_.kv && shape_ != ReplyShape::kResp &&
           (native_.request.op == statemachine::kv::KvOp::kCount || shape_ == ReplyShape::kStatus);
  }
  /// See count_lookups().
  std::uint32_t lookups() const;
  /// It lets a key expire some time.
  bool sets_expiry() const;
  PublishLoad publish_load() const {
    return shape_ == ReplyShape::kResp ? redis_publish_load() : native_publish_load();
  }
  /// How long the reply may be, if no value in it is longer than kOrdinaryValueBytes.
  std::uint32_t reply_bytes_likely() const;
  /// Of the longest value to be written, if that is over kOrdinaryValueBytes; else 0.
  std::uint32_t long_value_bytes() const;
  std::uint32_t body_bytes() const { return body_bytes_; }
  /// Writes the whole body: body_bytes() of them.
  void encode(std::span<std::byte> body) const;
  /// It is valid if the shape is kService or kEvents.
  const ServiceRequest& service_request() const { return own_; }

  // The RequestBuilder calls the rest: begin() first, and then one of the finish methods.
  const ServiceIds& services() const { return services_; }
  redis::Translation& translation() { return native_; }
  const redis::Translation& translation() const { return native_; }
  redis::BodyHead& redis_head() { return redis_; }
  redis::EventMask events() const { return events_; }
  void set_events(redis::EventMask events) { events_ = events; }
  void mark_uses(bool is_no_touch) {
    marks_uses_ = true;
    is_no_touch_ = is_no_touch;
  }

  void begin(const CommandInfo& command, redis::Arguments arguments) {
    has_native_events_ = false;
    service_ = services_.kv;
    native_.begin(command, arguments);
  }
  /// The body is the native request in translation().
  void finish_native(ReplyShape shape);
  /// The body is redis_head() and the arguments.
  void finish_redis(ReplyShape shape);
  void finish_btree(const statemachine::btree::BtreeRequest& request, ReplyShape shape);
  void finish_limit(const statemachine::LimitCommand& limit);
  /// Returns the error for the client, or nothing.
  std::string finish_service(std::span<const OwnService> services);
  // These two follow finish_native().
  void add_native_events() { has_native_events_ = true; }
  /// FLUSHALL empties both services in one atomic command.
  void add_btree_clear();

 private:
  /// Without a key-value store, its commands name a service that replicas refuse. The id 0 would
  /// make them commands of the engine.
  static constexpr std::uint8_t kAbsentService = 255;

  PublishLoad redis_publish_load() const;
  PublishLoad native_publish_load() const {
    return has_native_events_ ? load_of_native_events() : PublishLoad{};
  }
  PublishLoad load_of_native_events() const;
  void mark_use(std::span<std::byte> body) const;
  void encode_clear_all(std::span<std::byte> body) const;

  ServiceIds services_;
  redis::EventMask events_ = 0;
  bool has_native_events_ = false;
  bool marks_uses_ = false;
  bool is_no_touch_ = false;
  std::uint8_t service_ = 0;
  std::uint8_t flags_ = 0;
  ReplyShape shape_{};
  std::uint32_t body_bytes_ = 0;
  redis::Translation native_;
  statemachine::btree::BtreeRequest btree_;
  statemachine::kv::redis::BodyHead redis_;
  statemachine::LimitCommand limit_;
  ServiceRequest own_;
};

}  // namespace annulus::proxy
