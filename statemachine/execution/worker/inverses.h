// The inverses of some writes that one worker has executed, until the writes are taken back or
// become final. See OwnedService::make_inverse().
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/owned_service.h"

namespace annulus::statemachine {

class Inverses {
 public:
  std::size_t count() const { return inverses_.size(); }
  std::size_t bytes() const { return bytes_.size(); }

  /// The command must be executed next. Returns false if it has no inverse.
  bool add(OwnedService& service, std::uint32_t owner, const Command& command) {
    const std::size_t begin = bytes_.size();
    if (!service.make_inverse(owner, command, bytes_)) return false;
    inverses_.push_back({&service, owner, begin});
    return true;
  }
  bool add_costly(OwnedService& service, std::uint32_t owner, const Command& command,
                  InverseCost cost) {
    const std::size_t begin = bytes_.size();
    if (!service.make_costly_inverse(owner, command, cost, bytes_)) return false;
    inverses_.push_back({&service, owner, begin});
    return true;
  }

  // Both of these drop the inverses from `first` on.
  void apply(std::size_t first = 0) {
    for (std::size_t end = count(); end > first; --end) {
      const std::size_t index = end - 1;
      inverses_[index].service->apply_inverse(inverses_[index].owner, bytes_of(index));
    }
    drop(first);
  }
  void release(std::size_t first = 0) {
    for (std::size_t index = first; index < count(); ++index) {
      inverses_[index].service->release_inverse(inverses_[index].owner, bytes_of(index));
    }
    drop(first);
  }

 private:
  static constexpr std::size_t kRetainedBytes = 4U << 20U;

  struct Inverse {
    OwnedService* service = nullptr;
    std::uint32_t owner = 0;
    std::size_t begin = 0;
  };

  std::span<const std::byte> bytes_of(std::size_t index) const {
    const std::size_t end = index + 1 < count() ? inverses_[index + 1].begin : bytes_.size();
    return std::span{bytes_}.first(end).subspan(inverses_[index].begin);
  }
  void drop(std::size_t first) {
    if (first == count()) return;
    bytes_.resize(inverses_[first].begin);
    inverses_.resize(first);
    if (first == 0 && bytes_.capacity() > kRetainedBytes) bytes_.shrink_to_fit();
  }

  std::vector<Inverse> inverses_;
  std::vector<std::byte> bytes_;
};

}  // namespace annulus::statemachine
