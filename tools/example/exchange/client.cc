// A client of the exchange. It sends one command, or follows the events of a symbol.
//
//   exchange-client cluster.toml send "buy ACME 10 99"
//   exchange-client cluster.toml follow ACME [CURSOR]
#include "annulus/client.h"

#include <iostream>
#include <string>
#include <vector>

#include "exchange.h"

namespace {

int fail(std::string_view why) {
  std::cerr << why << '\n';
  return 1;
}

int send(annulus::RemoteCluster& cluster, const std::string& command) {
  const auto reply = cluster.call("exchange", command);
  if (!reply) return fail(reply.error().message);
  std::cout << to_string(reply->status) << ": " << reply->text() << '\n';
  return reply->status == annulus::CommandStatus::kOk ? 0 : 1;
}

int follow(annulus::RemoteCluster& cluster, const std::string& symbol, const std::string& cursor) {
  using Outcome = annulus::EventSubscriber::Outcome;
  const auto service = cluster.service("exchange");
  if (!service) return fail(service.error().message);
  const auto client = cluster.make_blocking_client();
  if (!client) return fail(client.error().message);

  annulus::EventSubscriber feed(**client, *service, symbol, cursor);
  for (annulus::EventSubscriber::Event event;;) {
    const Outcome outcome = feed.next(event);
    if (outcome == Outcome::kEvent) {
      std::cout << feed.cursor() << ' ' << event.bytes << '\n' << std::flush;
    } else if (outcome != Outcome::kTimeout && outcome != Outcome::kUnavailable) {
      return fail(feed.error());
    }
  }
}

}  // namespace

int main(int argc, char** argv) {
  const std::vector<std::string> words(argv + 1, argv + argc);
  const bool sends = words.size() == 3 && words[1] == "send";
  const bool follows = (words.size() == 3 || words.size() == 4) && words[1] == "follow";
  if (!sends && !follows)
    return fail("arguments: CONFIG send COMMAND | CONFIG follow SYMBOL [CURSOR]");

  // With the service's code, the client sends each command to the right group and worker.
  const auto offered = annulus::offer_services({annulus::entity_service<Exchange>("exchange")});
  if (!offered) return fail(offered.error().message);
  const auto cluster = annulus::RemoteCluster::open(words[0]);
  if (!cluster) return fail(cluster.error().message);
  return sends ? send(**cluster, words[2])
               : follow(**cluster, words[2], words.size() == 4 ? words[3] : "0");
}
