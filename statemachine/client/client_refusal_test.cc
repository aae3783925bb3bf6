// A client that no node understands is told why, instead of waiting for ever.
#include <gtest/gtest.h>

#include <vector>

#include "consensus/wire/version_handshake.h"
#include "dataplane/local/local_transport.h"
#include "statemachine/blocking_client.h"
#include "tests/support/frames.h"

namespace annulus::statemachine {
namespace {

using namespace support;

TEST(ClientRefusal, SaysWhyNodesDoNotTakeWhatItSends) {
  consensus::Configuration members = configuration(1, 1);
  members.dissemination = consensus::Dissemination::kFanout;
  const consensus::Endpoint node = members.acceptors[0].endpoint;
  const std::vector<consensus::Endpoint> endpoints = {node, members.learners[0].endpoint,
                                                      support::endpoint_of(proposer_id(0))};
  dataplane::LocalSwitch fabric(endpoints, {.mtu = 9'000, .link_depth = 256});
  consensus::VersionHandshake handshake("a = 1\n");
  handshake.serve();
  consensus::Port port(
      fabric.transport(0),
      {.cluster = support::kCluster, .node = acceptor_id(0), .epoch = 1, .handshake = &handshake},
      members, kValueBytesMax);
  dataplane::TscClock clock;
  // Polled by the client's own thread, in between its calls.
  BlockingClient client({.cluster = support::kCluster + 1}, members, fabric.transport(2), clock);
  std::string told;
  for (int i = 0; i < 100 && told.find("0x4d") == std::string::npos; ++i) {
    const auto reply = client.call(1, 0, {}, 2 * kMillisecond);
    ASSERT_FALSE(reply.ok());
    told = reply.error().message;
    consensus::Port::release(port.receive(clock.now()));
  }
  EXPECT_NE(
      told.find(to_string(node) + " belongs to cluster 0x4d, but the local cluster id is 0x4e"),
      std::string::npos)
      << told;
  EXPECT_NE(told.find("set ClientOptions::cluster"), std::string::npos) << told;
  fabric.clear();
}

}  // namespace
}  // namespace annulus::statemachine
