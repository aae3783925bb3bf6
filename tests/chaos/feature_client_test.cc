#include "tests/chaos/feature_client.h"

#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <map>
#include <string>

#include "tests/chaos/connection.h"

namespace annulus::chaos {
namespace {

/// It plays the Redis port of the first server.
class FeatureClientTest : public testing::Test {
 protected:
  void SetUp() override {
    const int on = 1;
    const sockaddr_in address{AF_INET, htons(network_.first_port()), {htonl(INADDR_LOOPBACK)}};
    ASSERT_EQ(setsockopt(listener_.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on), 0);
    ASSERT_EQ(bind(listener_.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address),
              0);
    ASSERT_EQ(listen(listener_.get(), 2), 0);
    client_.poll(true);
    subscriber_ = dataplane::Descriptor(accept(listener_.get(), nullptr, nullptr));
    commands_ = dataplane::Descriptor(accept4(listener_.get(), nullptr, nullptr, SOCK_NONBLOCK));
  }

  /// Answers two rounds as a proxy with these letters in notify-keyspace-events. Returns how many
  /// scripts they had.
  int count_scripts_of_two_rounds(const std::string& letters) {
    std::map<std::string, int> counts;
    while (counts["EXEC"] < 2 && transfer(commands_.get(), output_, input_)) {
      std::string_view rest = input_;
      for (std::string_view next = rest; const auto command = take_reply(next); rest = next) {
        const std::string name(command->elements.at(0).text);
        ++counts[name];
        if (name == "CONFIG") {
          tools::append_command({"notify-keyspace-events", letters}, output_);
        } else {
          output_ += ":1\r\n";
        }
      }
      input_.erase(0, input_.size() - rest.size());
      client_.poll(!output_.empty());
      usleep(1'000);
    }
    return counts["EVAL"];
  }

  const RunOptions options_{};
  const Settings settings_{};
  const Network network_{options_};
  FeatureChecks checks_;
  FeatureClient client_{network_, 0, settings_, 1, checks_};
  const dataplane::Descriptor listener_{socket(AF_INET, SOCK_STREAM, 0)};
  dataplane::Descriptor subscriber_;
  dataplane::Descriptor commands_;
  std::string input_;
  std::string output_;
};

// A script through such a proxy would count without events, between the scripts of other proxies.
TEST_F(FeatureClientTest, NoScriptCountsThroughAProxyThatHasNotHeardOfNotificationsYet) {
  EXPECT_EQ(count_scripts_of_two_rounds(""), 0);
  count_scripts_of_two_rounds("AKE");
  EXPECT_GT(count_scripts_of_two_rounds("AKE"), 0);
}

}  // namespace
}  // namespace annulus::chaos
