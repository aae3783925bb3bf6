// The TLS port, with time moved by hand and with clients that control every record they send.
// tests/proxy/redis_tls.py has the stock clients, the certificate files and their reloading.
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <sys/stat.h>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <cstdlib>

#include "tests/support/proxy_fixture.h"

namespace annulus::proxy {
namespace {

/// A file with a new key and a self-signed certificate for it.
class PemFile {
 public:
  PemFile() {
    EVP_PKEY* const key = EVP_EC_gen("P-256");
    X509* const certificate = X509_new();
    X509_gmtime_adj(X509_getm_notBefore(certificate), -3'600);
    X509_gmtime_adj(X509_getm_notAfter(certificate), 3'600);
    X509_set_pubkey(certificate, key);
    X509_sign(certificate, key, EVP_sha256());
    std::FILE* const file = fdopen(mkstemp(path_.data()), "w");
    PEM_write_X509(file, certificate);
    PEM_write_PrivateKey(file, key, nullptr, nullptr, 0, nullptr, nullptr);
    std::fclose(file);
    X509_free(certificate);
    EVP_PKEY_free(key);
  }
  ~PemFile() { unlink(path_.c_str()); }
  TlsFiles files() const { return {.certificate = path_, .key = path_}; }

 private:
  std::string path_ = testing::TempDir() + "annulus-tls-XXXXXX";
};

/// A TLS client that does no I/O. The test carries its bytes.
class TlsClient {
 public:
  TlsClient() : context_(SSL_CTX_new(TLS_client_method())), ssl_(SSL_new(context_)) {
    SSL_set_bio(ssl_, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    SSL_set_connect_state(ssl_);
    SSL_do_handshake(ssl_);
  }
  TlsClient(const TlsClient&) = delete;
  ~TlsClient() {
    SSL_free(ssl_);
    SSL_CTX_free(context_);
  }

  /// Continues the handshake, or decrypts into `received`.
  void take(const std::string& wire) {
    BIO_write(SSL_get_rbio(ssl_), wire.data(), static_cast<int>(wire.size()));
    std::array<char, 16'384> plain;
    for (int got; (got = SSL_read(ssl_, plain.data(), plain.size())) > 0;) {
      received.append(plain.data(), static_cast<std::size_t>(got));
    }
  }
  void write(const std::string& plain) {
    ASSERT_GT(SSL_write(ssl_, plain.data(), static_cast<int>(plain.size())), 0);
  }
  /// Returns the bytes that are to be sent to the server.
  std::string output() {
    std::string wire(BIO_ctrl_pending(SSL_get_wbio(ssl_)), '\0');
    BIO_read(SSL_get_wbio(ssl_), wire.data(), static_cast<int>(wire.size()));
    return wire;
  }
  bool connected() const { return SSL_is_init_finished(ssl_) == 1; }
  bool got_close_notify() const { return (SSL_get_shutdown(ssl_) & SSL_RECEIVED_SHUTDOWN) != 0; }
  SSL* ssl() { return ssl_; }

  std::string received;

 private:
  SSL_CTX* context_;
  SSL* ssl_;
};

struct TlsSocket : TlsClient {
  explicit TlsSocket(std::uint16_t port, int receive_buffer = 0) : socket(port, receive_buffer) {}
  void send_some() {
    socket.queue(output());
    socket.send_some();
  }
  void receive_some() {
    socket.receive_some();
    take(std::exchange(socket.received, {}));
  }
  Socket socket;
};

class ProxyTlsTest : public ProxyTest {
 protected:
  ProxyTlsTest() { options_.tls = pem_.files(); }

  template <typename Condition>
  bool exchange_until(TlsSocket& client, Condition condition) {
    return run_until({}, [&] {
      client.send_some();
      client.receive_some();
      return condition();
    });
  }
  /// Leaves the client's last handshake message unsent.
  void connect(TlsSocket& client) {
    ASSERT_TRUE(exchange_until(client, [&] { return client.connected(); }));
  }
  void expect_reply(TlsSocket& client, const std::string& commands, const std::string& wanted) {
    client.received.clear();
    client.write(commands);
    exchange_until(client, [&] { return client.received.size() >= wanted.size(); });
    EXPECT_TRUE(client.received == wanted) << client.received.substr(0, 100);
  }

  PemFile pem_;
};

TEST_F(ProxyTlsTest, AnswersACommandThatArrivesWithTheEndOfTheHandshake) {
  start();
  TlsSocket client(proxy_->port());
  connect(client);
  ASSERT_EQ(count(ProxyCounter::kTlsHandshakes), 0u);
  expect_reply(client, encode({"PING"}), "+PONG\r\n");
  EXPECT_EQ(count(ProxyCounter::kTlsHandshakes), 1u);
  EXPECT_EQ(count(ProxyCounter::kTlsHandshakesOpen), 0u);
}

TEST_F(ProxyTlsTest, ServesCommandsBetweenTheStepsOfManyHandshakes) {
  start();
  TlsSocket early(proxy_->port());
  connect(early);
  expect_reply(early, encode({"PING"}), "+PONG\r\n");
  std::vector<std::unique_ptr<TlsSocket>> crowd;
  for (int i = 0; i < 40; ++i) {
    crowd.push_back(std::make_unique<TlsSocket>(proxy_->port()));
    crowd.back()->send_some();
  }
  const auto answered = [&] {
    return std::count_if(crowd.begin(), crowd.end(), [](const auto& each) {
      each->receive_some();
      return each->connected();
    });
  };
  turn();
  EXPECT_LE(answered(), TlsHandshakes::kStepsPerTurn);
  expect_reply(early, encode({"PING"}), "+PONG\r\n");
  EXPECT_LT(answered(), 40);
  EXPECT_TRUE(run_until({}, [&] { return answered() == 40; }));
}

TEST_F(ProxyTlsTest, ClosesHandshakesThatTakeTooLongButNoIdleConnection) {
  start();
  TlsSocket idle(proxy_->port());
  connect(idle);
  expect_reply(idle, encode({"PING"}), "+PONG\r\n");
  Socket silent(proxy_->port());
  Socket halfway(proxy_->port());
  halfway.queue(TlsClient().output().substr(0, 50));
  const Nanos began = now_;
  ASSERT_TRUE(run_until(
      {&silent, &halfway}, [&] { return silent.closed && halfway.closed; }, 2'000,
      10 * kMillisecond));
  EXPECT_GE(now_ - began, TlsHandshakes::kTimeout);
  EXPECT_EQ(count(ProxyCounter::kTlsRefuseTimeout), 2u);
  expect_reply(idle, encode({"PING"}), "+PONG\r\n");
}

TEST_F(ProxyTlsTest, TellsAClientOverTheLimitAfterItsHandshake) {
  options_.clients_max = 1;
  start();
  TlsSocket first(proxy_->port());
  connect(first);
  expect_reply(first, encode({"PING"}), "+PONG\r\n");
  TlsSocket second(proxy_->port());
  ASSERT_TRUE(exchange_until(second, [&] { return second.socket.closed; }));
  EXPECT_EQ(second.received, "-ERR max number of clients reached\r\n");
  EXPECT_EQ(count(ProxyCounter::kRefuseClientsMax), 1u);
}

TEST_F(ProxyTlsTest, UnfinishedHandshakesCountTowardsTheLimit) {
  options_.clients_max = 4;
  start();
  std::vector<std::unique_ptr<Socket>> silent;
  for (int i = 0; i < 30; ++i) silent.push_back(std::make_unique<Socket>(proxy_->port()));
  ASSERT_TRUE(run_until({}, [&] { return count(ProxyCounter::kRefuseClientsMax) == 18; }));
  EXPECT_EQ(count(ProxyCounter::kTlsHandshakesOpen), 12u);
  silent.clear();
  ASSERT_TRUE(run_until({}, [&] { return count(ProxyCounter::kTlsAbandoned) == 12; }));
  TlsSocket client(proxy_->port());
  connect(client);
  expect_reply(client, encode({"PING"}), "+PONG\r\n");
}

TEST_F(ProxyTlsTest, ResumesWithInputThatWasDecryptedBeforeAPause) {
  options_.output_chunks = 2'048;
  start();
  TlsSocket client(proxy_->port(), 4'096);
  connect(client);
  const std::string value(20'000, 'v');
  expect_reply(client, encode({"SET", "k", value}), "+OK\r\n");
  // The socket is empty after one read, and the proxy takes only some of these records at a time.
  std::string wanted;
  for (int i = 0; i < 500; ++i) {
    client.write("GET k\n");
    wanted += "$20000\r\n" + value + "\r\n";
  }
  client.received.clear();
  client.send_some();
  ASSERT_TRUE(run_until({}, [&] { return count(ProxyCounter::kPausedOutput) > 0; }));
  ASSERT_TRUE(exchange_until(client, [&] { return client.received.size() >= wanted.size(); }));
  EXPECT_TRUE(client.received == wanted);
}

TEST_F(ProxyTlsTest, AnInvalidRecordClosesOnlyItsOwnConnection) {
  start();
  TlsSocket good(proxy_->port());
  TlsSocket bad(proxy_->port());
  for (TlsSocket* each : {&good, &bad}) {
    connect(*each);
    expect_reply(*each, encode({"PING"}), "+PONG\r\n");
  }
  bad.write(encode({"SET", "k", "v"}));
  std::string record = bad.output();
  record.back() ^= 1;
  bad.socket.queue(record);
  ASSERT_TRUE(run_until({&bad.socket}, [&] { return bad.socket.closed; }));
  EXPECT_EQ(count(ProxyCounter::kCloseTlsError), 1u);
  EXPECT_EQ(ERR_peek_error(), 0u);
  expect_reply(good, encode({"GET", "k"}), "$-1\r\n");
}

TEST_F(ProxyTlsTest, AnswersAfterAKeyUpdateAndAfterCloseNotify) {
  start();
  TlsSocket client(proxy_->port());
  connect(client);
  ASSERT_EQ(SSL_key_update(client.ssl(), SSL_KEY_UPDATE_REQUESTED), 1);
  expect_reply(client, encode({"INCR", "n"}), ":1\r\n");
  client.received.clear();
  client.write(encode({"INCR", "n"}));
  SSL_shutdown(client.ssl());
  ASSERT_TRUE(exchange_until(client, [&] { return client.socket.closed; }));
  EXPECT_EQ(client.received, ":2\r\n");
  EXPECT_TRUE(client.got_close_notify());
  EXPECT_EQ(count(ProxyCounter::kCloseByClient), 1u);
}

TEST_F(ProxyTlsTest, DeliversAllRepliesIfCloseNotifyFollowsQuit) {
  start();
  TlsSocket client(proxy_->port(), 4'096);
  connect(client);
  const std::string value(20'000, 'v');
  expect_reply(client, encode({"SET", "k", value}), "+OK\r\n");
  client.received.clear();
  // Without the cluster, the proxy takes both commands but cannot answer them yet.
  alive_ = false;
  const std::uint64_t before = count(ProxyCounter::kBytesIn);
  client.write(encode({"GETSET", "k", "w"}) + encode({"QUIT"}));
  client.send_some();
  ASSERT_TRUE(run_until({}, [&] { return count(ProxyCounter::kBytesIn) > before; }));
  SSL_shutdown(client.ssl());
  client.send_some();
  alive_ = true;
  // The reply exceeds the client's window, so its rest waits in the proxy's kernel.
  ASSERT_TRUE(run_until({}, [&] { return count(ProxyCounter::kConnectionsOpen) == 0; }));
  ASSERT_TRUE(exchange_until(client, [&] { return client.socket.closed; }));
  EXPECT_TRUE(client.received == "$20000\r\n" + value + "\r\n+OK\r\n") << client.received.size();
  EXPECT_TRUE(client.got_close_notify());
}

TEST(TlsReloaderTest, TakesNoSignalThatTheProgramBlocksLater) {
  const PemFile pem;
  const auto reloader = TlsReloader::start(pem.files());
  ASSERT_TRUE(reloader.ok()) << reloader.error().message;
  sigset_t awaited;
  sigset_t before;
  sigemptyset(&awaited);
  sigaddset(&awaited, SIGUSR1);
  pthread_sigmask(SIG_BLOCK, &awaited, &before);
  EXPECT_EQ(sigismember(&before, SIGUSR1), 0);
  // This ends the process if any thread has not blocked the signal. A new thread blocks all signals
  // until it runs, so it gets some time first.
  usleep(50'000);
  kill(getpid(), SIGUSR1);
  EXPECT_EQ(sigwaitinfo(&awaited, nullptr), SIGUSR1);
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

/// A stream after its handshake, on a pair of sockets.
class TlsStreamTest : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_EQ(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends_.data()), 0);
    const auto context = TlsContext::load(PemFile().files());
    ASSERT_TRUE(context.ok()) << context.error().message;
    stream_ = TlsStream::create(**context, ends_[0]);
    exchange();
    ASSERT_EQ(stream_->handshake(), TlsOutcome::kNeedsInput);
    exchange();
    ASSERT_EQ(stream_->handshake(), TlsOutcome::kDone);
  }
  void TearDown() override {
    for (const int end : ends_) close(end);
  }
  /// The client reads all that has arrived, and sends all that it has.
  void exchange() {
    std::array<char, 4'096> wire;
    for (ssize_t got; (got = read(ends_[1], wire.data(), wire.size())) > 0;) {
      client_.take({wire.data(), static_cast<std::size_t>(got)});
    }
    send_from_client();
  }
  void send_from_client() {
    const std::string output = client_.output();
    ASSERT_EQ(write(ends_[1], output.data(), output.size()), std::ssize(output));
  }
  TlsOutcome send_until_blocked() {
    for (;;) {
      const auto [bytes, outcome] = stream_->send(out_);
      out_.consume(pool_, bytes);
      if (outcome != TlsOutcome::kMore) return outcome;
    }
  }

  std::array<int, 2> ends_{};
  TlsClient client_;
  std::unique_ptr<TlsStream> stream_;
  ChunkPool pool_{1'024};
  ByteChain out_;
  std::array<char, 100> into_{};
};

TEST_F(TlsStreamTest, AsksForAnotherCallWhileDecryptedBytesWait) {
  client_.write(std::string(250, 'x'));
  exchange();
  for (const TlsTransfer wanted :
       {TlsTransfer{100, TlsOutcome::kMore}, TlsTransfer{100, TlsOutcome::kMore},
        TlsTransfer{50, TlsOutcome::kNeedsInput}}) {
    const TlsTransfer got = stream_->receive(into_, false);
    EXPECT_EQ(got.bytes, wanted.bytes);
    EXPECT_EQ(got.outcome, wanted.outcome);
  }
}

TEST_F(TlsStreamTest, RepeatsABlockedWriteWhileRepliesAreAppended) {
  const int small = 4'096;
  setsockopt(ends_[0], SOL_SOCKET, SO_SNDBUF, &small, sizeof(small));
  std::string wanted;
  int blocked = 0;
  for (int i = 0; i < 300 || !out_.empty(); ++i) {
    if (i < 300) {
      const std::string reply(1 + i * 7'919 % 9'000, static_cast<char>('a' + i % 26));
      ASSERT_TRUE(out_.append(pool_, reply));
      wanted += reply;
    }
    const auto [bytes, outcome] = stream_->send(out_);
    ASSERT_NE(outcome, TlsOutcome::kProtocolError) << stream_->failure();
    ASSERT_LT(i, 10'000);
    blocked += outcome == TlsOutcome::kNeedsRoom;
    out_.consume(pool_, bytes);
    if (i % 3 == 0) exchange();
  }
  exchange();
  EXPECT_GT(blocked, 100);
  EXPECT_TRUE(client_.received == wanted);
}

TEST_F(TlsStreamTest, TakesKeyUpdatesAndCommandsWhileAWriteIsBlocked) {
  const std::string reply(1'000'000, 'r');
  ASSERT_TRUE(out_.append(pool_, reply));
  ASSERT_EQ(send_until_blocked(), TlsOutcome::kNeedsRoom);
  for (const int kind : {SSL_KEY_UPDATE_REQUESTED, SSL_KEY_UPDATE_NOT_REQUESTED,
                         SSL_KEY_UPDATE_REQUESTED, SSL_KEY_UPDATE_REQUESTED}) {
    ASSERT_EQ(SSL_key_update(client_.ssl(), kind), 1);
    client_.write("PING");
    send_from_client();
    ASSERT_EQ(stream_->receive(into_, false).bytes, 4U) << stream_->failure();
  }
  for (int i = 0; i < 1'000 && send_until_blocked() == TlsOutcome::kNeedsRoom; ++i) exchange();
  exchange();
  EXPECT_TRUE(client_.received == reply) << stream_->failure();
}

TEST_F(TlsStreamTest, StopsReadingAClientThatAsksForKeyUpdatesAndNeverReads) {
  TlsOutcome outcome = TlsOutcome::kNeedsInput;
  for (int i = 0; i < 20'000 && outcome == TlsOutcome::kNeedsInput; ++i) {
    ASSERT_EQ(SSL_key_update(client_.ssl(), SSL_KEY_UPDATE_REQUESTED), 1);
    client_.write("x");
    send_from_client();
    outcome = stream_->receive(into_, false).outcome;
  }
  EXPECT_EQ(outcome, TlsOutcome::kNeedsRoom) << stream_->failure();
  exchange();
  EXPECT_EQ(stream_->receive(into_, false).bytes, 1U);
}

TEST_F(TlsStreamTest, IgnoresErrorsThatOtherCodeLeftOnTheThread) {
  ERR_raise(ERR_LIB_EVP, ERR_R_INTERNAL_ERROR);
  EXPECT_EQ(stream_->receive(into_, false).outcome, TlsOutcome::kNeedsInput);
}

TEST_F(TlsStreamTest, WritesToAClosedSocketWithoutSigpipe) {
  // Programs that embed a proxy need not ignore the signal.
  const auto before = std::signal(SIGPIPE, SIG_DFL);
  close(std::exchange(ends_[1], -1));
  EXPECT_EQ(stream_->receive(into_, true).outcome, TlsOutcome::kEnded);
  ASSERT_TRUE(out_.append(pool_, "+OK\r\n"));
  EXPECT_EQ(stream_->send(out_).outcome, TlsOutcome::kReset);
  std::signal(SIGPIPE, before);
}

}  // namespace
}  // namespace annulus::proxy
