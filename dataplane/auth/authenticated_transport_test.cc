#include "dataplane/auth/authenticated_transport.h"

#include <gtest/gtest.h>

#include <cstring>
#include <set>

#include "tests/support/queue_device.h"

namespace annulus::dataplane {
namespace {

using support::QueuedDatagram;
using Texts = std::vector<std::string>;

constexpr Endpoint kAuthGroup{0xe0000001, 7};
constexpr auth::Secret kOldSecret{std::byte{1}};
constexpr auth::Secret kNewSecret{std::byte{2}};

/// The parameter says whether the hosts encrypt.
class AuthTest : public ::testing::TestWithParam<bool> {
 protected:
  struct Host {
    support::DatagramQueue inbox;
    std::shared_ptr<auth::SharedKeyring> keyring =
        std::make_shared<auth::SharedKeyring>(auth::Keyring{kOldSecret});
    std::unique_ptr<AuthenticatedTransport> transport;
    Texts received;
    std::vector<auth::Notice> notices;
  };

  AuthTest() {
    for (std::uint32_t i = 0; i < hosts_.size(); ++i) restart(i);
    run(10 * kSecond);
  }

  static Endpoint address(std::uint32_t host) { return {0x0a000001 + host, 7}; }
  Host& host(std::uint32_t index) { return hosts_[index]; }
  void restart(std::uint32_t index, AuthOptions options = {.cluster = 1}) {
    options.keyring = host(index).keyring;
    options.salt = {std::byte{++starts_}};
    options.encrypt = GetParam();
    host(index).transport = std::make_unique<AuthenticatedTransport>(
        std::make_unique<support::QueueDevice>(address(index), host(index).inbox, wire_), options);
    ASSERT_TRUE(host(index).transport->join(kAuthGroup));
    host(index).received.clear();
  }

  /// Returns the sealed datagram without delivering it. Half of the text travels as a payload.
  QueuedDatagram seal(std::uint32_t from, const Endpoint& to, const std::string& text) {
    const auto bytes = std::as_bytes(std::span(text));
    TxFrame frame{to, bytes.first(text.size() / 2), copy_to_heap(bytes.subspan(text.size() / 2))};
    host(from).transport->transmit(now_, {&frame, 1});
    QueuedDatagram sealed = wire_.back();
    wire_.pop_back();
    return sealed;
  }
  QueuedDatagram send(std::uint32_t from, std::uint32_t to, const std::string& text) {
    QueuedDatagram sealed = seal(from, address(to), text);
    deliver(to, sealed);
    return sealed;
  }
  void deliver(std::uint32_t to, const QueuedDatagram& datagram) {
    host(to).inbox.push_back(datagram);
    run();
  }
  void poll(Host& each) const {
    std::array<RxFrame, 4> frames;
    do {
      for (const RxFrame& frame : std::span(frames).first(each.transport->receive(now_, frames))) {
        if (const auth::Notice* const notice = auth::parse_notice(frame.head.bytes())) {
          each.notices.push_back(*notice);
        } else {
          each.received.emplace_back(reinterpret_cast<const char*>(frame.head.data()),
                                     frame.head.size());
        }
      }
    } while (!each.inbox.empty() || each.transport->flush(now_) <= now_);
  }
  /// Carries datagrams until none is left, and then lets `time` pass.
  void run(Nanos time = kMillisecond) {
    do {
      for (; !wire_.empty(); wire_.pop_front()) {
        carried_.push_back(wire_.front());
        const std::uint32_t to = wire_.front().to.address - address(0).address;
        if (to < hosts_.size()) host(to).inbox.push_back(wire_.front());
      }
      for (Host& each : hosts_) poll(each);
      now_ += kMicrosecond;
    } while (!wire_.empty());
    now_ += time;
  }
  std::uint64_t count(std::uint32_t index, AuthCounter which) {
    return host(index).transport->auth_counters()[which].get();
  }
  static auth::Envelope& envelope(QueuedDatagram& datagram) {
    return *reinterpret_cast<auth::Envelope*>(datagram.bytes.data());
  }

  support::DatagramQueue wire_;
  support::DatagramQueue carried_;
  std::array<Host, 4> hosts_;
  Nanos now_ = kSecond;
  std::uint8_t starts_ = 0;
};

TEST_P(AuthTest, TheFirstDatagramsInBothDirectionsAreNotLost) {
  restart(0);
  for (const char* text : {"one", "two"}) host(1).inbox.push_back(seal(0, address(1), text));
  run();
  send(1, 0, "answer");
  EXPECT_EQ(host(1).received, (Texts{"one", "two"}));
  EXPECT_EQ(host(0).received, Texts{"answer"});
  EXPECT_EQ(carried_.size(), 3U);
}

TEST_P(AuthTest, SendersOfOtherCoresShareTheSaltAndNeverRepeatANumber) {
  const std::array senders{host(0).transport->make_sender(), host(0).transport->make_sender()};
  const auto send_through = [&](Transport& sender, const std::string& text) {
    TxFrame frame{address(1), std::as_bytes(std::span(text)), {}};
    sender.transmit(now_, {&frame, 1});
    run(auth::Sealer::kMarkEvery);
  };
  run();
  send_through(*senders[0], "before any challenge");
  send_through(*senders[1], "second");
  send_through(*host(0).transport, "third");
  host(0).keyring->store({kNewSecret, kOldSecret});
  host(1).keyring->store({kNewSecret});
  send_through(*senders[0], "with the new secret");
  EXPECT_EQ(host(1).received,
            (Texts{"before any challenge", "second", "third", "with the new secret"}));
  std::set<std::uint64_t> numbers;
  for (QueuedDatagram& each : carried_) {
    if (each.from != address(0)) continue;
    EXPECT_TRUE(numbers.insert(envelope(each).number).second);
    EXPECT_EQ(envelope(each).type == auth::kAuthenticatedType,
              !GetParam() && envelope(each).type != auth::kChallengeType);
  }
}

TEST_P(AuthTest, ALostChallengeIsRepeated) {
  host(1).inbox.push_back(seal(0, address(1), "one"));
  poll(host(1));
  wire_.clear();
  now_ += 2 * kMillisecond;
  send(0, 1, "two");
  EXPECT_EQ(host(1).received, (Texts{"one", "two"}));
}

TEST_P(AuthTest, OnlyEncryptionHidesTheContent) {
  const std::string text(host(0).transport->frame_bytes_max(), 'x');
  const QueuedDatagram sealed = send(0, 1, text);
  EXPECT_EQ(host(1).received, Texts{text});
  EXPECT_EQ(std::ranges::count(sealed.bytes, std::byte{'x'}) < 100, GetParam());
}

TEST_P(AuthTest, AMulticastIsSealedOnceAndMayLagFarBehindUnicasts) {
  send(0, 1, "hello");
  const QueuedDatagram sealed = seal(0, kAuthGroup, "to all");
  for (std::uint64_t i = 0; i < 2 * auth::ReplayWindow::kSpan; ++i) seal(0, address(3), "other");
  send(0, 1, "later");
  for (const std::uint32_t to : {1U, 1U, 2U}) deliver(to, sealed);
  EXPECT_EQ(host(1).received, (Texts{"hello", "later", "to all"}));
  EXPECT_EQ(host(2).received, Texts{"to all"});
}

TEST_P(AuthTest, EveryAlteredBitAndLengthIsRefusedAndCounted) {
  send(0, 1, "hello");
  const QueuedDatagram sealed = seal(0, address(1), std::string(40, 'x'));
  for (std::size_t bit = 0; bit < 8 * sealed.bytes.size(); ++bit) {
    QueuedDatagram altered = sealed;
    altered.bytes[bit / 8] ^= std::byte{1} << bit % 8;
    deliver(1, altered);
  }
  for (std::size_t size = 0; size <= sealed.bytes.size() + 16; ++size) {
    QueuedDatagram resized = sealed;
    resized.bytes.resize(size);
    if (size != sealed.bytes.size()) deliver(1, resized);
  }
  std::uint64_t dropped = 0;
  for (auto i = static_cast<int>(AuthCounter::kDropMalformed);
       i <= static_cast<int>(AuthCounter::kDropBadTag); ++i) {
    dropped += count(1, static_cast<AuthCounter>(i));
  }
  EXPECT_EQ(dropped, 9 * sealed.bytes.size() + 16);
  EXPECT_EQ(host(1).received.size(), 1U);
  deliver(1, sealed);
  EXPECT_EQ(host(1).received.size(), 2U) << "the forgeries must not use up its number";
}

TEST_P(AuthTest, TypeSourceAndDestinationAreAuthenticated) {
  send(0, 1, "hello");
  QueuedDatagram sealed = seal(0, address(1), std::string(sizeof(auth::Challenge), '\0'));
  QueuedDatagram retyped = sealed;
  envelope(retyped).type = auth::kChallengeType;
  deliver(1, retyped);
  deliver(1, {address(3), sealed.to, sealed.bytes});
  EXPECT_EQ(count(1, AuthCounter::kDropBadTag), 2U);
  deliver(2, sealed);
  EXPECT_EQ(count(2, AuthCounter::kDropMisdirected), 1U);
  envelope(sealed).to_address = address(2).address;
  deliver(2, sealed);
  EXPECT_EQ(count(2, AuthCounter::kDropBadTag), 1U);
  EXPECT_EQ(host(1).received.size() + host(2).received.size(), 1U);
}

TEST_P(AuthTest, AReplayIsRefused) {
  deliver(1, send(0, 1, "once"));
  EXPECT_EQ(host(1).received, Texts{"once"});
  EXPECT_EQ(count(1, AuthCounter::kDropReplayed), 1U);
}

TEST_P(AuthTest, AReceiverThatRestartsAtOnceAcceptsNothingAgain) {
  const QueuedDatagram old = send(0, 1, "old");
  const support::DatagramQueue challenges = carried_;
  restart(1);
  for (const QueuedDatagram& each : challenges) deliver(1, each);
  deliver(1, old);
  send(0, 1, "new");
  deliver(1, old);
  EXPECT_EQ(host(1).received, Texts{"new"});
  const std::uint64_t stale = count(1, AuthCounter::kDropStale);
  deliver(1, old);
  EXPECT_EQ(count(1, AuthCounter::kDropStale), stale + 1);
}

TEST_P(AuthTest, ARecordingOfASenderThatIsGoneAdmitsNobody) {
  const QueuedDatagram old = send(0, 1, "old");
  const support::DatagramQueue challenges = carried_;
  restart(0);
  send(0, 1, "new");
  deliver(1, old);
  for (const QueuedDatagram& each : challenges) deliver(1, each);
  run(kSecond);
  send(0, 1, "newer");
  EXPECT_EQ(host(1).received, (Texts{"old", "new", "newer"}));
  EXPECT_EQ(count(1, AuthCounter::kSendersAdmitted), 2U);
  EXPECT_EQ(count(1, AuthCounter::kDropStale), 2U);
  EXPECT_EQ(host(1).transport->waiting(), 0U);
}

TEST_P(AuthTest, AWithheldAnswerDoesNotBringAFormerStartBack) {
  const QueuedDatagram recording = send(0, 1, "first start");
  restart(0);
  run(10 * kSecond);
  send(0, 1, "second start");
  const QueuedDatagram old = send(0, 1, "old");
  host(1).inbox.push_back(recording);
  poll(host(1));
  host(0).inbox.swap(wire_);
  poll(host(0));
  const support::DatagramQueue withheld = std::exchange(wire_, {});
  ASSERT_EQ(withheld.size(), 1U);
  restart(0);
  send(0, 1, "third start");
  deliver(1, withheld.front());
  deliver(1, old);
  EXPECT_EQ(host(1).received, (Texts{"first start", "second start", "old", "third start"}));
}

TEST_P(AuthTest, EvictionDoesNotReopenTheWindow) {
  restart(1, {.cluster = 1, .senders_max = 2});
  run(10 * kSecond);
  const QueuedDatagram old = send(0, 1, "old");
  const support::DatagramQueue challenges = carried_;
  send(2, 1, "second");
  send(3, 1, "third");
  ASSERT_EQ(count(1, AuthCounter::kSendersEvicted), 1U);
  for (const QueuedDatagram& each : challenges) deliver(1, each);
  deliver(1, old);
  send(0, 1, "back");
  EXPECT_EQ(host(1).received, (Texts{"old", "second", "third", "back"}));
}

TEST_P(AuthTest, AFloodOfForgeriesCostsFewDerivationsAndNoState) {
  send(0, 1, "before");
  QueuedDatagram forged = seal(0, address(1), "forged");
  for (std::uint32_t i = 1; i <= 2'500; ++i) {
    std::memcpy(&envelope(forged).salt[4], &i, sizeof i);
    forged.from = {0x0b000000 + i, 7};
    host(1).inbox.push_back(forged);
  }
  carried_.clear();
  send(0, 1, "during");
  EXPECT_EQ(host(1).received, (Texts{"before", "during"}));
  EXPECT_EQ(count(1, AuthCounter::kDropBadTag), AuthenticatedTransport::kDerivationBurst);
  EXPECT_EQ(count(1, AuthCounter::kDropOverBudget),
            2'500 - AuthenticatedTransport::kDerivationBurst);
  EXPECT_EQ(count(1, AuthCounter::kSendersAdmitted), 1U);
  EXPECT_EQ(host(1).transport->waiting(), 0U);
  EXPECT_EQ(carried_.size(), auth::Refusals::kSourcesMax);
}

TEST_P(AuthTest, RotationLosesNothingAndEndsTheOldKey) {
  const std::array<auth::Keyring, 3> steps = {
      {{kOldSecret, kNewSecret}, {kNewSecret, kOldSecret, true}, {kNewSecret}}};
  std::set<std::uint64_t> numbers;
  for (const auth::Keyring& step : steps) {
    for (const std::uint32_t index : {0U, 1U}) {
      host(index).keyring->store(step);
      QueuedDatagram sent = send(0, 1, "there");
      send(1, 0, "back");
      numbers.insert(envelope(sent).number);
      deliver(1, sent);
    }
  }
  EXPECT_EQ(numbers.size(), 6U);
  EXPECT_EQ(host(0).received.size(), 6U);
  send(2, 1, "old key");
  EXPECT_EQ(host(1).received.size(), 6U);
  EXPECT_EQ(count(1, AuthCounter::kDropUnknownKey), 1U);
}

TEST_P(AuthTest, BothSidesHearOfAWrongKeyOnceASecond) {
  host(0).keyring->store({kNewSecret});
  for (int i = 0; i < 15; ++i) {
    send(0, 1, "hello");
    run(100 * kMillisecond);
  }
  for (const std::uint32_t index : {0U, 1U}) {
    ASSERT_EQ(host(index).notices.size(), 2U);
    const auth::Notice& notice = host(index).notices[0];
    EXPECT_EQ(notice.type, index == 0 ? auth::kNoticeType : auth::kReportType);
    EXPECT_EQ(notice.mismatch, auth::Mismatch::kUnknownKey);
    EXPECT_EQ(notice.detail, auth::key_id(kNewSecret));
  }
}

TEST_P(AuthTest, AnotherClusterWithTheSameSecretIsRefused) {
  restart(0, {.cluster = 2});
  send(0, 1, "hello");
  EXPECT_EQ(count(1, AuthCounter::kDropBadTag), 1U);
  ASSERT_EQ(host(0).notices.size(), 1U);
  EXPECT_EQ(host(0).notices[0].cluster, 1U);
}

TEST_P(AuthTest, PlainFramesOfEveryTypeAreRefusedAndAnswersGetNoAnswer) {
  for (std::uint32_t type = 0; type <= 0xff; ++type) {
    for (const int version : {kWireVersion - 1, int{kWireVersion}}) {
      const FrameHeader header{kFrameMagic, static_cast<std::uint8_t>(version),
                               static_cast<std::uint8_t>(type)};
      const auto bytes = std::as_bytes(std::span(&header, 1));
      carried_.clear();
      deliver(1, {{0x0b000000, 7}, address(1), {bytes.begin(), bytes.end()}});
      EXPECT_EQ(carried_.size(), type == auth::kNoticeType ? 0U : 1U);
      run(kSecond);
    }
  }
  EXPECT_EQ(count(1, AuthCounter::kDropNoSecret), 256U);
  EXPECT_EQ(count(1, AuthCounter::kDropWireVersion), 256U);
  EXPECT_TRUE(host(1).received.empty());
}

INSTANTIATE_TEST_SUITE_P(Encrypted, AuthTest, ::testing::Bool());

}  // namespace
}  // namespace annulus::dataplane
