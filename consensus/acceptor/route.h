// The acceptors through which the votes of one ballot travel to the coordinator.
#pragma once

#include <array>
#include <cstdint>
#include <optional>

#include "consensus/ring.h"
#include "consensus/wire/messages.h"

namespace annulus::consensus {

/// The votes' way through a majority, ending at the coordinator.
class Route {
 public:
  Route() = default;
  /// The majority that ends at `coordinator` (an acceptor index) and starts with the acceptors that
  /// follow it in the configuration's circular order.
  Route(const Configuration& configuration, std::uint32_t coordinator);
  explicit Route(const WireRoute& wire);

  /// True if it names at least one acceptor, and only acceptors of `configuration`.
  bool fits(const Configuration& configuration) const;

  std::uint32_t size() const { return size_; }
  std::uint32_t at(std::uint32_t position) const { return acceptors_[position]; }
  std::uint32_t coordinator() const { return acceptors_[size_ - 1]; }
  bool contains(std::uint32_t acceptor) const { return position(acceptor).has_value(); }
  bool first(std::uint32_t acceptor) const { return size_ > 0 && acceptors_[0] == acceptor; }
  std::optional<std::uint32_t> successor(std::uint32_t acceptor) const;
  std::optional<std::uint32_t> predecessor(std::uint32_t acceptor) const;
  WireRoute wire() const;
  bool operator==(const Route&) const = default;

 private:
  std::optional<std::uint32_t> position(std::uint32_t acceptor) const;
  std::array<std::uint8_t, kRingMax> acceptors_{};
  std::uint32_t size_ = 0;
};

/// The route that the coordinator of `ballot` starts with; empty if it is no member.
Route default_route(const Configuration& configuration, Ballot ballot);

}  // namespace annulus::consensus
