// CONFIG, INFO's statistics, SLOWLOG, CLIENT KILL and LASTSAVE, as the clients of a proxy see them.
#include <ctime>
#include <initializer_list>

#include "proxy/protocol/commands/reply.h"
#include "tests/support/proxy_fixture.h"

namespace annulus::proxy {
namespace {

class AdministrationTest : public ProxyTest {
 protected:
  /// Returns the whole reply. The ECHO that marks its end is counted by the statistics.
  std::string call(Socket& socket, const std::string& line) {
    const std::string end = "$3\r\nend\r\n";
    socket.received.clear();
    socket.queue(line + "\r\nECHO end\r\n");
    EXPECT_TRUE(run_until({&socket}, [&] { return socket.received.ends_with(end); })) << line;
    return socket.received.substr(0, socket.received.size() - end.size());
  }
  void expect_parts(const std::string& text, std::initializer_list<std::string> parts) {
    for (const std::string& part : parts) {
      EXPECT_NE(text.find(part), std::string::npos) << part << " is not in " << text;
    }
  }
  /// The rest of the line or word that follows `name`.
  static std::string after(const std::string& text, const std::string& name) {
    const std::size_t at = text.find(name);
    if (at == std::string::npos) return "missing";
    const std::size_t begin = at + name.size();
    return text.substr(begin, text.find_first_of(" \r\n", begin) - begin);
  }
};

TEST_F(AdministrationTest, ConfigSetChangesAllOfItsParametersOrNone) {
  start();
  Socket socket(proxy_->port());
  EXPECT_EQ(call(socket, "CONFIG REWRITE"), "+OK\r\n");
  expect_parts(call(socket, "CONFIG SET slowlog-max-len 5 maxmemory-policy allkeys-lru"),
               {"-ERR CONFIG SET failed", "of its own"});
  expect_parts(call(socket, "CONFIG SET slowlog-max-len 5 maxmemory 1mb"), {"of its own"});
  expect_parts(call(socket, "CONFIG SET appendonly yes"), {"-ERR", "durability"});
  expect_parts(call(socket, "CONFIG GET slowlog-max-len"), {"\r\n128\r\n"});
  EXPECT_EQ(call(socket, "CONFIG SET slowlog-max-len 5 zset-max-ziplist-value 1kb appendonly no"),
            "+OK\r\n");
  expect_parts(call(socket, "CONFIG GET slowlog-max-len zset-max-listpack-value"),
               {"\r\n5\r\n", "\r\n1024\r\n"});
  expect_parts(call(socket, "CONFIG REWRITE"), {"-ERR", "'slowlog-max-len'"});
}

TEST_F(AdministrationTest, ReportsDoNotShowWhatIsPipelinedBehindThem) {
  start();
  Socket socket(proxy_->port());
  expect_parts(call(socket, "CONFIG GET maxmemory slowlog-max-len\r\nCONFIG SET slowlog-max-len 5"),
               {"\r\n128\r\n"});
  expect_parts(call(socket, "ECHO\r\nINFO\r\nCONFIG RESETSTAT"), {"errorstat_ERR:count=1"});
}

TEST_F(AdministrationTest, ClientListShowsARepeatedIdOnce) {
  start();
  Socket socket(proxy_->port());
  const std::string id = after(call(socket, "CLIENT ID"), ":");
  const std::string list = call(socket, "CLIENT LIST ID " + id + " 999 " + id);
  expect_parts(list, {"id=" + id + " "});
  EXPECT_EQ(list.find(" laddr="), list.rfind(" laddr="));
}

TEST_F(AdministrationTest, AParameterOfTheClusterGoesThroughTheOrder) {
  start();
  Socket socket(proxy_->port());
  EXPECT_EQ(call(socket, "CONFIG SET maxmemory-policy noeviction maxmemory 1kb"), "+OK\r\n");
  expect_parts(call(socket, "CONFIG GET maxmemory"), {"\r\n1024\r\n"});
  expect_parts(call(socket, "SET k " + std::string(2'000, 'v')), {"-OOM"});
  EXPECT_EQ(after(call(socket, "INFO commandstats"), "cmdstat_set:"),
            "calls=0,usec=0,usec_per_call=0.00,rejected_calls=1,failed_calls=0");
  expect_parts(call(socket, "MULTI\r\nCONFIG SET maxmemory 0\r\nEXEC"), {"-EXECABORT"});
}

TEST_F(AdministrationTest, CallsAndErrorsAreCountedUntilTheyAreReset) {
  start();
  Socket socket(proxy_->port());
  call(socket, "SET k v\r\nGET k\r\nGET k\r\nGET\r\nINCR k\r\nSET k v NOPE\r\nNOPE");
  call(socket, "MULTI\r\nDECR k\r\nEXEC");
  const std::string info = call(socket, "INFO all");
  expect_parts(info, {"annulus_version:" ANNULUS_RELEASE "\r\n"});
  expect_parts(after(info, "cmdstat_get:"), {"calls=2,", "rejected_calls=1,failed_calls=0"});
  expect_parts(after(info, "cmdstat_set:"), {"calls=2,", "rejected_calls=0,failed_calls=1"});
  expect_parts(after(info, "cmdstat_incr:"), {"calls=1,", "failed_calls=1"});
  expect_parts(after(info, "cmdstat_exec:"), {"calls=1,", "failed_calls=0"});
  EXPECT_EQ(after(info, "errorstat_ERR:"), "count=5");
  EXPECT_EQ(after(info, "total_error_replies:"), "5");
  EXPECT_NE(after(info, "instantaneous_ops_per_sec:"), "0");
  EXPECT_EQ(after(call(socket, "INFO"), "cmdstat_"), "missing");

  call(socket, "CONFIG RESETSTAT");
  const std::string reset = call(socket, "INFO all");
  EXPECT_EQ(after(reset, "cmdstat_get:"), "missing");
  EXPECT_EQ(after(reset, "errorstat_"), "missing");
  EXPECT_EQ(after(reset, "total_connections_received:"), "0");
  EXPECT_EQ(count(ProxyCounter::kConnectionsAccepted), 1u) << "a metric has fallen";
}

TEST(ErrorCounts, AnErrorThatAReplicaEncodedIsCounted) {
  ChunkPool pool(1);
  ByteChain out;
  ErrorCounts errors;
  RespWriter writer(out, pool, false, &errors);
  const std::string reply = "-NOGROUP No such key\r\n";
  render_reply(ReplyShape::kResp, statemachine::CommandStatus::kOk, std::as_bytes(std::span(reply)),
               writer);
  EXPECT_TRUE(writer.wrote_error());
  ASSERT_EQ(errors.entries().size(), 1u);
  EXPECT_EQ(errors.entries()[0].code, "NOGROUP");
}

TEST(ErrorCounts, MadeUpCodesAreBoundedAndCannotBreakInfo) {
  ErrorCounts errors;
  errors.add("A:\r\n# text");
  EXPECT_EQ(errors.entries()[0].code, "A____");
  for (int i = 0; i < 1'000; ++i) errors.add("E" + std::to_string(i) + " text");
  EXPECT_EQ(errors.entries().size(), ErrorCounts::kCodesMax);
  EXPECT_EQ(errors.total(), 1'001u);
}

TEST_F(AdministrationTest, TheSlowLogHasWhatWaitedLongForTheCluster) {
  start();
  Socket socket(proxy_->port());
  call(socket, "SET k v\r\nCLIENT SETNAME mine\r\nCONFIG SET slowlog-log-slower-than 30000");
  call(socket, "SLOWLOG RESET\r\nGET k");
  EXPECT_EQ(call(socket, "SLOWLOG LEN"), ":0\r\n");
  alive_ = false;
  socket.received.clear();
  socket.queue(encode({"SET", std::string(45, 'k'), "v"}));
  run_until(
      {&socket}, [] { return false; }, 40, kMillisecond);
  alive_ = true;
  ASSERT_TRUE(run_until({&socket}, [&] { return socket.received == "+OK\r\n"; }));
  expect_parts(call(socket, "SLOWLOG GET"),
               {"*1\r\n*6\r\n", "\r\nset\r\n", std::string(40, 'k') + "... (5 more bytes)",
                "... (1 more arguments)", "127.0.0.1:", "\r\nmine\r\n"});
  EXPECT_GE(std::stoi(after(call(socket, "INFO commandstats"), "cmdstat_set:calls=2,usec=")),
            30'000);
}

TEST_F(AdministrationTest, TheSlowLogKeepsTheNewestEntriesAndNoPassword) {
  start();
  Socket socket(proxy_->port());
  call(socket, "CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 4");
  const std::string log =
      call(socket, "PING p1\r\nPING p2\r\nPING p3\r\nAUTH secret\r\nPING p4\r\nSLOWLOG GET -1");
  const std::string entries = log.substr(log.find("*4\r\n*6\r\n"));
  EXPECT_LT(entries.find("p4"), entries.find("(redacted)"));
  EXPECT_LT(entries.find("(redacted)"), entries.find("p3"));
  EXPECT_LT(entries.find("p3"), entries.find("p2"));
  EXPECT_NE(entries.find("p2"), std::string::npos);
  EXPECT_EQ(entries.find("p1"), std::string::npos);
  EXPECT_EQ(entries.find("secret"), std::string::npos);
  expect_parts(call(socket,
                    "GETSET\r\nECHO newest\r\nCONFIG SET slowlog-log-slower-than -1 "
                    "slowlog-max-len 1\r\nSLOWLOG GET"),
               {"*1\r\n*6\r\n", "echo\r\n$6\r\nnewest"});
  EXPECT_EQ(call(socket, "CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 0\r\nSLOWLOG LEN"),
            "+OK\r\n:0\r\n");
}

TEST_F(AdministrationTest, ClientKillClosesThoseThatMatchEveryFilter) {
  start();
  Socket admin(proxy_->port()), by_id(proxy_->port()), by_address(proxy_->port());
  Socket rest(proxy_->port());
  const std::string id = after(call(by_id, "CLIENT ID"), ":");
  const std::string address = after(call(by_address, "CLIENT INFO"), " addr=");
  call(rest, "PING");
  EXPECT_EQ(call(admin, "CLIENT KILL ID " + id + " ADDR " + address), ":0\r\n");
  EXPECT_EQ(call(admin, "CLIENT KILL LADDR 127.0.0.1:1"), ":0\r\n");
  EXPECT_EQ(call(admin, "CLIENT KILL TYPE pubsub"), ":0\r\n");
  EXPECT_EQ(call(admin, "CLIENT KILL ID " + id + "\r\nCLIENT KILL ID " + id), ":1\r\n:0\r\n");
  EXPECT_EQ(call(admin, "CLIENT KILL " + address), "+OK\r\n");
  ASSERT_TRUE(run_until({&by_id, &by_address}, [&] { return by_id.closed && by_address.closed; }));
  EXPECT_EQ(call(rest, "PING"), "+PONG\r\n");
  EXPECT_EQ(call(admin, "CLIENT KILL TYPE normal USER default"), ":1\r\n");
  admin.received.clear();
  admin.queue("SET k v\r\nCLIENT KILL SKIPME no\r\nPING\r\n");
  ASSERT_TRUE(run_until({&admin, &rest}, [&] { return admin.closed && rest.closed; }));
  EXPECT_EQ(admin.received, "+OK\r\n:1\r\n");
  EXPECT_EQ(count(ProxyCounter::kCloseKilled), 4u);
}

TEST_F(AdministrationTest, LastSaveAndTheServerTimeAreUnixTimes) {
  const std::int64_t before = std::time(nullptr);
  start();
  Socket socket(proxy_->port());
  const std::int64_t started = std::stoll(after(call(socket, "LASTSAVE"), ":"));
  const std::int64_t time =
      std::stoll(after(call(socket, "INFO server"), "server_time_usec:")) / 1'000'000;
  EXPECT_LE(before, started);
  EXPECT_LE(started, time);
  EXPECT_LE(time, std::time(nullptr) + 1);
}

TEST_F(AdministrationTest, EveryAdministrativeCommandAnswers) {
  start();
  Socket socket(proxy_->port());
  for (const CommandInfo* command : all_commands()) {
    if (command->id != CommandId::kServer) continue;
    std::string line(command->name);
    std::ranges::replace(line, '|', ' ');
    for (int i = command->is_subcommand() ? 2 : 1; i < std::abs(command->arity); ++i) line += " x";
    EXPECT_NE(call(socket, line), "") << line;
  }
  expect_parts(call(socket, "CLUSTER INFO"), {"-ERR", "cluster support disabled"});
  expect_parts(call(socket, "BGSAVE"), {"-ERR", "annulus backup"});
}

}  // namespace
}  // namespace annulus::proxy
