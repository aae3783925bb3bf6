// What a service implements if its commands have outputs, such as events, that one key class
// collects. That class is the first one that the replica holds, and is called the receiving class.
// The state is as if the outputs of each batch were delivered right after that batch, in the order
// of its commands. A delivery is an ordinary write, so a replay of the commands needs no outputs.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

namespace annulus::statemachine {

class OutputReceiver {
 public:
  /// By how much any number of deliveries together shrink OwnedService::room() at most, beyond what
  /// the routes of the commands have declared. It depends only on the memory limit.
  virtual std::uint64_t reserve_bytes() const = 0;
  /// Returns false if a delivery would change nothing. It reads only the receiving class.
  virtual bool wants_outputs() const = 0;

  /// The first bytes of a write say which outputs it has. This returns them as they must be for a
  /// write to have the `wanted` ones. `body` is at least as long, and may be malformed. It is pure.
  using BodyStart = std::array<std::byte, 4>;
  virtual BodyStart start_for(std::span<const std::byte> body, std::uint32_t wanted) const = 0;
  /// `body` needs no correction. This returns the bits of its start that show that, so that no
  /// write with the same bits needs one. They include the first byte. It returns nothing if the
  /// rest of the body matters too.
  virtual std::optional<BodyStart> deciding_bits(std::span<const std::byte> body,
                                                 std::uint32_t wanted) const = 0;

  // These two replace `body` with a write that touches only the receiving class.
  /// `outputs` are concatenated.
  virtual void make_delivery(std::span<const std::byte> outputs,
                             std::vector<std::byte>& body) const = 0;
  /// This write is executed if a delivery was refused, or if a batch had too many outputs. It must
  /// need no memory.
  virtual void make_loss_notice(std::vector<std::byte>& body) const = 0;

 protected:
  ~OutputReceiver() = default;
};

}  // namespace annulus::statemachine
