// The base of what Transport::make_sender() returns.
#pragma once

#include "dataplane/transport.h"

namespace annulus::dataplane {

class SendOnlyTransport : public Transport {
 public:
  std::uint32_t receive(Nanos /*now*/, std::span<RxFrame> /*frames*/) final { return 0; }
  Status join(const Endpoint& /*group*/) final {
    return Error{"a transport that only sends cannot join a group"};
  }
};

}  // namespace annulus::dataplane
