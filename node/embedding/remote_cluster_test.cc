#include "node/remote_cluster.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <stdexcept>

#include "node/services.h"
#include "services/kv/kv_codec.h"
#include "services/kv_service/kv_service.h"

namespace annulus::tools {
namespace {

namespace kv = statemachine::kv;

std::vector<std::byte> body_of(kv::KvOp op) {
  const std::string key = "k";
  const kv::KvRequest request{.op = op, .key = std::as_bytes(std::span(key))};
  std::vector<std::byte> body(kv::body_bytes(request));
  kv::encode(request, body);
  return body;
}

/// One replica alone executes what is sent as a read: a write among these would make it differ.
TEST(RemoteCluster, OnlyWhatIsKnownToReadIsSentAsARead) {
  const kv::KvService service({.service = 1});
  EXPECT_TRUE(only_reads(service, body_of(kv::KvOp::kRead)));
  EXPECT_FALSE(only_reads(service, body_of(kv::KvOp::kIncrement)));
  EXPECT_FALSE(only_reads(service, {})) << "the service says nothing of it";
}

TEST(RemoteCluster, TheTextOfAnExceptionIsEscaped) {
  std::string directory = std::filesystem::temp_directory_path() / "annulus-XXXXXX";
  ASSERT_NE(mkdtemp(directory.data()), nullptr);
  std::ofstream(directory + "/cluster.toml")
      << "[cluster]\nid = 1\ndissemination = 'fanout'\n[[services]]\nname = 'kv'\n"
         "[[services]]\nname = 'throwing'\n[[servers]]\nname = 'server1'\nhost = '127.0.0.1'\n";
  const auto cluster = RemoteCluster::open(directory + "/cluster.toml");
  std::filesystem::remove_all(directory);
  ASSERT_TRUE(cluster) << cluster.error().message;
  const auto make = [](const ServiceSetup&) -> std::unique_ptr<statemachine::Service> {
    throw std::runtime_error("one\n\x1b[2Jtwo");
  };
  std::vector<ServiceMaker> offered = offered_services();
  ASSERT_TRUE(offer_services({{"throwing", make}}));
  const auto reply = (*cluster)->call("throwing", "x");
  ASSERT_TRUE(offer_services(std::move(offered)));
  ASSERT_FALSE(reply);
  EXPECT_NE(reply.error().message.find(R"(one\x0a\x1b[2Jtwo)"), std::string::npos)
      << reply.error().message;
}

}  // namespace
}  // namespace annulus::tools
