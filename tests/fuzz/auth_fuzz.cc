// Feeds an authenticated transport arbitrary datagrams, of which it must accept none, and arbitrary
// challenges that are sealed with the right key. The input is also parsed as a secret file.
#include <algorithm>
#include <array>
#include <cstring>

#include "dataplane/auth/authenticated_transport.h"
#include "tests/support/queue_device.h"

namespace annulus::dataplane {
namespace {

constexpr Endpoint kReceiver{0x0a000001, 7};
constexpr Endpoint kSender{0x0a000002, 7};

void parse_as_secret_file(auth::ByteSpan input) {
  const auto keyring =
      auth::parse_keyring({reinterpret_cast<const char*>(input.data()), input.size()});
  if (keyring) CHECK(auth::parse_keyring(format_keyring(*keyring)).value() == *keyring);
}

/// Overwrites a part of a datagram that would be valid, so that the fuzzer gets past its header.
void overwrite(std::vector<std::byte>& datagram, std::size_t at, auth::ByteSpan bytes) {
  const std::vector<std::byte> valid = datagram;
  datagram.resize(std::max(datagram.size(), at + bytes.size()));
  std::copy(bytes.begin(), bytes.end(), datagram.begin() + static_cast<std::ptrdiff_t>(at));
  if (datagram == valid) datagram.pop_back();
}

void receive_datagrams(auth::ByteSpan input) {
  static const auto kKeyring = std::make_shared<auth::SharedKeyring>(auth::Keyring{});
  support::DatagramQueue to_receiver;
  support::DatagramQueue to_sender;
  AuthenticatedTransport receiver(
      std::make_unique<support::QueueDevice>(kReceiver, to_receiver, to_sender),
      {.keyring = kKeyring, .buffers = 2, .senders_max = 1});
  support::QueueDevice device(kSender, to_sender, to_receiver);
  AuthCounters counters;
  auth::KeySchedule keys(kKeyring, 0);
  auth::Sealer sealer(device, keys, {std::byte{1}}, counters);
  Nanos now = kSecond;
  while (input.size() >= 3) {
    const auto choice = std::to_integer<unsigned>(input[0]);
    const auto at = std::to_integer<std::size_t>(input[1]);
    const auth::ByteSpan bytes =
        input.subspan(3, std::min(std::to_integer<std::size_t>(input[2]), input.size() - 3));
    input = input.subspan(3 + bytes.size());
    now += Nanos{1} << choice / 8;
    constexpr std::array kTypes = {auth::kChallengeType, auth::kAuthenticatedType,
                                   auth::kEncryptedType, auth::kAuthenticatedType};
    TxFrame frame{kReceiver, bytes, {}};
    sealer.transmit(now, kTypes[choice % 4], {&frame, 1});
    if (choice % 4 == 3) to_receiver.back().bytes.assign(bytes.begin(), bytes.end());
    if (choice % 4 == 1 || choice % 4 == 2) overwrite(to_receiver.back().bytes, at, bytes);
    std::array<RxFrame, 4> frames;
    for (const RxFrame& received : std::span(frames).first(receiver.receive(now, frames))) {
      CHECK(auth::parse_notice(received.head.bytes()) != nullptr);
    }
  }
}

}  // namespace
}  // namespace annulus::dataplane

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const auto input = std::as_bytes(std::span(data, size));
  annulus::dataplane::parse_as_secret_file(input);
  annulus::dataplane::receive_datagrams(input);
  return 0;
}
