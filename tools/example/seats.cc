// A replicated service of one's own on several machines: seats, each of which goes to whoever asks
// for it first. One program is its nodes, its client, and all else that a cluster needs.
//
//   c++ -std=c++23 -o seats seats.cc $(pkg-config --cflags --libs annulus)
//   ./seats dev --dir /tmp/seats
//   ./seats ask /tmp/seats/cluster.toml "12 Ada"
//   ./seats check
#include <annulus/client.h>
#include <annulus/main.h>
#include <annulus/service.h>
#include <annulus/testing.h>

#include <cstdio>
#include <map>
#include <string>

class Seats final : public annulus::StateMachine {
 public:
  // "12 Ada" takes seat 12 for Ada, if it is free; "12" only asks. The answer is whose it is then.
  Reply execute(std::string_view command) override {
    const std::string seat(command.substr(0, command.find(' ')));
    if (!reads_only(command)) taken_.try_emplace(seat, command.substr(seat.size() + 1));
    const auto found = taken_.find(seat);
    return found == taken_.end() ? "nobody" : found->second;
  }
  bool reads_only(std::string_view command) const override {
    return command.find(' ') == std::string_view::npos;
  }

  // All that later answers depend on. Replicas that come later get it so, and the disk does.
  void save(annulus::StateWriter& out) const override { out.put(taken_); }
  void load(annulus::StateReader& in) override { in.get(taken_); }

 private:
  std::map<std::string, std::string> taken_;
};

int ask(const std::vector<std::string>& words) {
  if (words.size() != 2) return std::puts("usage: seats ask CONFIG COMMAND"), 1;
  const auto cluster = annulus::RemoteCluster::open(words[0]);
  if (!cluster) return std::puts(cluster.error().message.c_str()), 1;
  const auto reply = cluster.value()->call("seats", words[1]);
  if (!reply) return std::puts(reply.error().message.c_str()), 1;
  std::printf("%s: %s\n", to_string(reply->status), std::string(reply->text()).c_str());
  return 0;
}

/// Whether save() and load() have everything, and reads_only() is right.
int check(const std::vector<std::string>&) {
  const std::string fault = annulus::copy_fault<Seats>({"12 Ada", "12 Bob", "7 Bob", "12", "13"});
  std::puts(fault.empty() ? "copies lack nothing" : fault.c_str());
  return fault.empty() ? 0 : 1;
}

int main(int argc, char** argv) {
  return annulus::main(argc, argv, {annulus::state_machine<Seats>("seats")},
                       {annulus::command("ask", "CONFIG COMMAND", ask),
                        annulus::command("check", "Looks for state that copies lack", check)});
}
