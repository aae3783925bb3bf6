// One descriptor that polls readable whenever one of several others does, for a stage that has
// more than one source of input. Any thread may add to it.
#pragma once

#include <sys/epoll.h>
#include <unistd.h>

namespace annulus::dataplane {

class WaitSet {
 public:
  WaitSet() = default;
  WaitSet(const WaitSet&) = delete;
  WaitSet& operator=(const WaitSet&) = delete;
  ~WaitSet() {
    if (epoll_ >= 0) close(epoll_);
  }

  /// Returns false if the descriptor is -1, or the kernel refuses. One that is closed leaves the
  /// set.
  bool add(int descriptor) const {
    epoll_event event{.events = EPOLLIN, .data = {}};
    return epoll_ctl(epoll_, EPOLL_CTL_ADD, descriptor, &event) == 0;
  }
  int descriptor() const { return epoll_; }

 private:
  const int epoll_ = epoll_create1(EPOLL_CLOEXEC);
};

}  // namespace annulus::dataplane
