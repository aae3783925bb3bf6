// A replicated service of one's own, in a cluster inside this process: named counters.
//
//   c++ -std=c++23 -o counter counter.cc $(pkg-config --cflags --libs annulus)
#include <annulus/cluster.h>

#include <cstdio>
#include <map>
#include <string>

class Counters final : public annulus::StateMachine {
 public:
  // A command is the name of a counter; the answer is its value, one more than before.
  Reply execute(std::string_view name) override {
    return std::to_string(++counts_[std::string(name)]);
  }
  void save(annulus::StateWriter& out) const override { out.put(counts_); }
  void load(annulus::StateReader& in) override { in.get(counts_); }

 private:
  std::map<std::string, std::uint64_t> counts_;
};

int fail(const std::string& what) {
  std::fprintf(stderr, "error: %s\n", what.c_str());
  return 1;
}

int main() {
  annulus::ClusterOptions options;
  options.services = annulus::services_of({annulus::state_machine<Counters>("counters")});
  const auto cluster = annulus::Cluster::create(options);
  if (!cluster) return fail(cluster.error().message);
  annulus::BlockingClient& client = cluster.value()->make_blocking_client();
  if (const auto started = cluster.value()->start(); !started) return fail(started.error().message);

  for (int i = 1; i <= 100; ++i) {
    const auto reply = client.call(1, "visitors");  // 1: the first service
    if (!reply) return fail(reply.error().message);
    if (reply->text() != std::to_string(i)) return fail("a command was lost or executed twice");
  }
  const auto hashes = cluster.value()->state_hashes();
  if (!hashes) return fail(hashes.error().message);
  for (const auto& each : *hashes) {
    if (each.recomputed != hashes->front().recomputed) return fail("the replicas differ");
  }
  std::printf("100 commands, %zu replicas, one state\n", hashes->size());
  return 0;
}
