#include "proxy/protocol/commands/service_request.h"

#include <gtest/gtest.h>

namespace annulus::proxy {
namespace {

/// Returns the service's command, or the error.
std::string service_command_of(std::vector<std::string_view> words, bool quotes_arguments = false) {
  const OwnService service{.name = "exchange", .id = 3, .quotes_arguments = quotes_arguments};
  words.insert(words.begin(), {"service.call", "exchange"});
  ServiceRequest request;
  std::string error = request.parse({&service, 1}, *find_command(words[0]), words);
  if (!error.empty()) return error;
  std::string body(request.body_bytes(), '\0');
  request.encode(std::as_writable_bytes(std::span{body}));
  return body;
}

TEST(ServiceRequest, RefusesAnArgumentThatWouldMoveTheOthers) {
  EXPECT_EQ(service_command_of({"sell", "ACME", "1"}), "sell ACME 1");
  for (const std::string_view symbol :
       {"ACME 1000", "", " ", "A\tB", "A\n", "\rA", "A\vB", "A\f"}) {
    EXPECT_TRUE(service_command_of({"sell", symbol, "1"}).starts_with("ERR argument 2 for"));
    EXPECT_TRUE(service_command_of({"sell", "1", symbol}).starts_with("ERR argument 3 for"));
    EXPECT_EQ(service_command_of({symbol}), symbol);
  }
  EXPECT_EQ(service_command_of({"sell", "ACME 1000", ""}, true), R"(sell "ACME 1000" "")");
}

}  // namespace
}  // namespace annulus::proxy
