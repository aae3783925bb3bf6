#include "tools/cli/doctor/multicast_trial.h"

#include <netinet/in.h>
#include <sys/socket.h>

#include <array>
#include <thread>

#include "dataplane/frame.h"
#include "dataplane/udp/udp_socket.h"

namespace annulus::doctor {

Result<std::set<std::string>> try_multicast(const MulticastTrial& trial) {
  constexpr dataplane::Endpoint kTrialGroup{0xef0a0063, 4'199};  // 239.10.0.99
  constexpr std::chrono::milliseconds kRound{50};
  constexpr int kLastRounds = 5;  // The others still have to learn the outcome.
  constexpr int kDatagramsPerRoundMax = 256;
  const auto in = dataplane::open_group_socket(kTrialGroup, {trial.address, 0});
  if (!in) return in.error();
  const auto out = dataplane::open_unicast_socket({trial.address, 0}, dataplane::kMtuMin);
  if (!out) return out.error();
  const sockaddr_in group{.sin_family = AF_INET,
                          .sin_port = htons(kTrialGroup.port),
                          .sin_addr = {htonl(kTrialGroup.address)}};
  const auto datagram = [&trial](const std::string& server, bool hears_all) {
    return std::to_string(trial.cluster) + " " + server + (hears_all ? " hears all" : " listens");
  };
  std::set<std::string> unheard = trial.others;
  std::set<std::string> unconfirmed = trial.others;
  for (std::int64_t rounds = trial.patience / kRound; rounds > 0; --rounds) {
    const std::string own = datagram(trial.self, unheard.empty());
    (void)sendto(out->get(), own.data(), own.size(), 0, reinterpret_cast<const sockaddr*>(&group),
                 sizeof group);
    std::this_thread::sleep_for(kRound);
    std::array<char, 128> buffer{};
    for (int i = 0; i < kDatagramsPerRoundMax; ++i) {
      const ssize_t bytes = recv(in->get(), buffer.data(), buffer.size(), 0);
      if (bytes < 0) break;
      const std::string_view text(buffer.data(), static_cast<std::size_t>(bytes));
      for (const std::string& other : trial.others) {
        if (text == datagram(other, true)) unconfirmed.erase(other);
        if (text == datagram(other, true) || text == datagram(other, false)) unheard.erase(other);
      }
    }
    if (unconfirmed.empty()) rounds = std::min<std::int64_t>(rounds, kLastRounds);
  }
  return unheard.empty() ? unconfirmed : unheard;
}

}  // namespace annulus::doctor
