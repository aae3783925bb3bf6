// A native client of the key-value store, as docs/embedding/client.md describes it. It writes and
// reads one key with the blocking client, then increments another key with the pipelined client.
//
//   c++ -std=c++23 -o kv_client kv_client.cc $(pkg-config --cflags --libs annulus)
//   ./kv_client cluster.toml
#include <annulus/client.h>

#include <cstdio>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace {

namespace kv = annulus::statemachine::kv;
using annulus::CommandStatus;
using annulus::Error;
using annulus::Result;
using annulus::statemachine::SessionState;
using annulus::statemachine::SubmitOutcome;

kv::Bytes bytes(std::string_view text) { return std::as_bytes(std::span(text)); }

/// Executes one command of the key-value store and returns its reply.
Result<std::string> execute(annulus::BlockingClient& client, std::uint8_t service,
                            const kv::KvRequest& request) {
  std::vector<std::byte> body(kv::body_bytes(request));
  kv::encode(request, body);
  const std::uint8_t flags = kv::read_only(request.op) ? annulus::kReadOnly : 0;
  const auto reply = client.call(service, flags, body);
  if (!reply) return reply.error();
  if (reply->status != CommandStatus::kOk) return Error{to_string(reply->status)};
  return std::string(reply->text());
}

struct Tally final : annulus::CompletionSink {
  void on_completions(std::span<const annulus::Completion> completions, annulus::Nanos) override {
    for (const annulus::Completion& completion : completions) {
      succeeded += completion.status == CommandStatus::kOk ? 1 : 0;
    }
  }
  int succeeded = 0;
};

/// Sends a command `count` times, with up to 64 outstanding, and waits for all completions.
annulus::Status repeat(annulus::Client& client, std::uint8_t service, const kv::KvRequest& request,
                       int count) {
  annulus::dataplane::TscClock clock;
  const auto session = client.open_session(64);
  if (!session) return session.error();
  const annulus::Nanos open_by = clock.now() + 5 * annulus::kSecond;
  while (client.session_state(*session) == SessionState::kOpening && clock.now() < open_by) {
    client.poll(clock.now(), 64);
  }
  for (int sent = 0; sent < count || client.outstanding() > 0; client.poll(clock.now(), 64)) {
    if (!client.session_ready(*session)) return Error{"the cluster has given us no session"};
    std::span<std::byte> body;
    while (sent < count && client.submit(*session, service, 0, kv::body_bytes(request), sent,
                                         clock.now(), body) == SubmitOutcome::kAccepted) {
      kv::encode(request, body);
      ++sent;
    }
  }
  return {};
}

int fail(const Error& error) {
  std::fprintf(stderr, "error: %s\n", error.message.c_str());
  return 1;
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 2) return fail({"usage: kv_client CONFIG"});
  Tally tally;  // A sink has to outlive its client, which the cluster owns.
  const auto cluster = annulus::RemoteCluster::open(argv[1]);
  if (!cluster) return fail(cluster.error());
  const auto service = cluster.value()->service("kv");
  if (!service) return fail(service.error());

  const auto blocking = cluster.value()->make_blocking_client();
  if (!blocking) return fail(blocking.error());
  kv::KvRequest request;
  request.op = kv::KvOp::kPut;
  request.key = bytes("greeting");
  request.value = bytes("hello");
  if (const auto put = execute(**blocking, *service, request); !put) return fail(put.error());
  request.op = kv::KvOp::kRead;
  request.value = {};
  const auto greeting = execute(**blocking, *service, request);
  if (!greeting) return fail(greeting.error());
  std::printf("greeting: %s\n", greeting->c_str());

  const auto pipelined = cluster.value()->make_client(tally);
  if (!pipelined) return fail(pipelined.error());
  request.op = kv::KvOp::kIncrement;
  request.key = bytes("visits");
  request.first = 1;
  if (const auto sent = repeat(**pipelined, *service, request, 1'000); !sent) {
    return fail(sent.error());
  }
  std::printf("increments: %d\n", tally.succeeded);
  return 0;
}
