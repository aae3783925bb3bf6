#include "consensus/clock/host_clock.h"

#include <ctime>

#include "dataplane/result.h"

namespace annulus::consensus {
namespace {

class SystemHostClock final : public HostClock {
 public:
  std::int64_t calendar_us() const override { return read_us(CLOCK_REALTIME); }
  std::int64_t steady_us() const override { return read_us(CLOCK_BOOTTIME); }

 private:
  static std::int64_t read_us(clockid_t clock) {
    timespec time{};
    CHECK(clock_gettime(clock, &time) == 0);
    return time.tv_sec * 1'000'000 + time.tv_nsec / 1'000;
  }
};

}  // namespace

const HostClock& system_host_clock() {
  static const SystemHostClock clock;
  return clock;
}

}  // namespace annulus::consensus
