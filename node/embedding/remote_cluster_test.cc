#include "node/remote_cluster.h"

#include <gtest/gtest.h>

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

}  // namespace
}  // namespace annulus::tools
