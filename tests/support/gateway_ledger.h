// What outlives the gateways of a test, and judges them: their input, and the events that they have
// consumed. The input of a gateway is a fixed sequence of numbered orders, each for one entity. An
// order becomes one event, and every gateway consumes the events of all entities.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "node/simulation/world/rng.h"

namespace annulus::tests {

class GatewayLedger {
 public:
  static constexpr std::uint32_t kGateways = 2;
  static constexpr std::uint32_t kEntities = 6;
  /// An entity keeps so few events that only its consumers prevent a loss.
  static constexpr std::uint32_t kEventsKept = 1;

  using Orders = std::array<std::uint64_t, kGateways>;  // a number for each gateway

  struct Feed {
    std::string cursor = "0";
    std::uint64_t consumed = 0;
    Orders last_orders{};
  };
  struct Gateway {
    std::uint64_t submitted = 0;  // the highest number
    std::uint64_t executed = 0;   // the highest number that any holder of the name was told
    bool is_consumer = false;
    std::array<Feed, kEntities> feeds{};
  };

  /// The numbers of the first gateway have no gaps.
  static std::uint64_t order_after(std::uint32_t gateway, std::uint64_t number) {
    do {
      ++number;
    } while (gateway != 0 && draw(gateway, number) % 4 == 0);
    return number;
  }
  static std::uint32_t entity_of(std::uint32_t gateway, std::uint64_t number) {
    return static_cast<std::uint32_t>(draw(gateway, number) / 4 % kEntities);
  }
  static std::string entity_name(std::uint32_t entity) { return "orders" + std::to_string(entity); }
  static std::string event_for(std::uint32_t gateway, std::uint64_t number) {
    return std::to_string(gateway) + "," + std::to_string(number);
  }
  /// The service emits the second word for the entity of the third.
  static std::string command_for(std::uint32_t gateway, std::uint64_t number) {
    return "order " + event_for(gateway, number) + " " + entity_name(entity_of(gateway, number));
  }

  /// `least` had been executed before the gateway asked for its name.
  void on_opened(std::uint32_t gateway, std::uint64_t number, std::uint64_t least) {
    if (number < least || number > gateways[gateway].submitted ||
        (number != 0 && order_after(gateway, number - 1) != number)) {
      fail("name " + std::to_string(gateway) + " has the number " + std::to_string(number) +
           ", but " + std::to_string(least) + " was executed, and " +
           std::to_string(gateways[gateway].submitted) + " submitted");
    }
    on_executed(gateway, number);
  }
  void on_executed(std::uint32_t gateway, std::uint64_t number) {
    gateways[gateway].executed = std::max(gateways[gateway].executed, number);
  }
  /// The event must be the next of its entity, and show the next order of a gateway for it.
  void consume(Feed& feed, std::uint32_t entity, std::uint64_t number, std::string_view event) {
    const std::uint32_t gateway = event.starts_with("1,") ? 1 : 0;
    const std::uint64_t order = next_order(feed, entity, gateway);
    if (number != ++feed.consumed || event != event_for(gateway, order)) {
      fail("event " + std::to_string(number) + " of " + entity_name(entity) + " is order " +
           std::string(event) + ", but event " + std::to_string(feed.consumed) + " and order " +
           event_for(gateway, order) + " are next");
    }
    feed.last_orders[gateway] = order;
    ++counts["gateway.events_consumed"];
  }
  /// A follower has got this event, and had lost its consumer when `last` had been submitted.
  void check_visible(const Orders& last, std::string_view event) {
    const std::string order(event.substr(2, event.find(' ') - 2));
    if (std::stoull(order) <= last[event.starts_with("1,") ? 1 : 0]) return;
    fail("an earlier follower gets order " + order + ", which was submitted after the takeover");
  }
  /// Whether every order that was ever submitted has been executed, and consumed by all.
  bool is_complete() const {
    for (std::uint32_t sender = 0; sender < kGateways; ++sender) {
      const std::uint64_t last = gateways[sender].submitted;
      if (last == 0 || gateways[sender].executed != last) return false;
      for (const Gateway& consumer : gateways) {
        for (std::uint32_t entity = 0; entity < kEntities; ++entity) {
          if (next_order(consumer.feeds[entity], entity, sender) <= last) return false;
        }
      }
    }
    return true;
  }
  std::string describe() const {
    std::string text;
    for (const Gateway& each : gateways) {
      text += "a gateway has " + std::to_string(each.executed) + " of " +
              std::to_string(each.submitted) + " orders executed, and has consumed";
      for (const Feed& feed : each.feeds) text += " " + std::to_string(feed.consumed);
      text += ". ";
    }
    return text;
  }
  void fail(const std::string& what) {
    if (failure.empty()) failure = "gateway: " + what;
  }

  std::array<Gateway, kGateways> gateways{};
  std::uint64_t refusals = 0;  // of orders, for lack of memory
  bool is_ending = false;      // No gateway dies any more, or takes a new order.
  std::string failure;         // the first
  std::map<std::string, std::uint64_t> counts;

 private:
  static std::uint64_t draw(std::uint32_t gateway, std::uint64_t number) {
    std::uint64_t state = number * kGateways + gateway;
    return sim::split_mix(state);
  }
  static std::uint64_t next_order(const Feed& feed, std::uint32_t entity, std::uint32_t gateway) {
    std::uint64_t order = order_after(gateway, feed.last_orders[gateway]);
    while (entity_of(gateway, order) != entity) order = order_after(gateway, order);
    return order;
  }
};

}  // namespace annulus::tests
