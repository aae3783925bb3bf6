// Replicas execute any bytes as a call or a request of an entity service, and clients decode the
// replies. Each line of the input is tried as all three, and as quoted arguments.
#include <array>
#include <sstream>

#include "services/entity/entity_engine.h"
#include "services/entity/entity_protocol.h"
#include "statemachine/quoted_arguments.h"
#include "statemachine/service_harness.h"
#include "tools/example/exchange/exchange.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  namespace statemachine = annulus::statemachine;
  namespace entity = statemachine::entity;
  const auto engine =
      statemachine::make_entity_engine("exchange", 1, std::make_shared<Exchange>(), 4'096);
  statemachine::ServiceHarness harness;
  std::istringstream lines(std::string(data, data + size));
  for (std::string line; std::getline(lines, line);) {
    harness.run_all(*engine, {line, std::string(entity::kRequestMark) + line});
    // The first byte selects the request of a consumer, its holders, and the size of its name.
    using enum entity::RequestKind;
    constexpr std::array kKinds{kAcknowledge, kRemoveConsumer, kAcknowledgeAsHolder,
                                kRemoveAsHolder, kReadAsHolder};
    const auto choice = static_cast<std::uint8_t>(line.empty() ? 0 : line[0]);
    std::string request;
    entity::write_request(request, kKinds[choice % kKinds.size()], entity::kOldestEvent, choice % 8,
                          "", line, {1U + choice / 128U, choice % 3U});
    harness.run_all(*engine, {request});
    statemachine::unquote_arguments(line);
    CHECK(statemachine::unquote_arguments(statemachine::quote_arguments({line})) ==
          std::vector{line});
    entity::decode_events(line);
    entity::decode_timer_status(line);
  }
  CHECK(statemachine::hashes_agree(*engine));
  return 0;
}
