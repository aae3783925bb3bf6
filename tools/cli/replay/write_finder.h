// Finds the writes of any service whose bytes contain a text, or the writes that name an entity.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "tools/cli/replay/command_finder.h"

namespace annulus::tools {

class WriteFinder final : public CommandFinder {
 public:
  enum class Sought : std::uint8_t { kText, kEntity };

  /// `cluster` outlives it.
  WriteFinder(const ClusterConfig& cluster, Sought sought, std::string text)
      : cluster_(cluster), sought_(sought), text_(std::move(text)) {}

  void begin(const RecordedBatch& batch, ReplayedGroups::Group& group) override;
  void end() override;

 private:
  /// The session, the sequence number and the index.
  using PieceId = std::tuple<std::uint64_t, std::uint64_t, std::uint32_t>;

  std::string take_pieces(const statemachine::CommandHeader& header);
  std::string describe(std::uint8_t service, std::string_view body) const;
  bool writes_entity(std::uint8_t service, std::string_view body) const;

  const ClusterConfig& cluster_;
  const Sought sought_;
  const std::string text_;
  ReplayedGroups::Group* group_ = nullptr;
  std::span<const statemachine::Command> commands_;
  std::vector<std::uint32_t> pending_;     // the batch's writes that were not executed before it
  std::map<PieceId, std::string> pieces_;  // of long commands that are still to come
};

}  // namespace annulus::tools
