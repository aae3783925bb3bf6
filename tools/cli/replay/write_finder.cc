#include "tools/cli/replay/text_finder.h"

#include <algorithm>

namespace annulus::tools {

/// Returns the text with the bytes around it, or "" if the command does not have it.
std::string TextFinder::excerpt_of(const statemachine::Command& command) {
  using namespace statemachine;
  constexpr std::size_t kContextBytes = 32;
  const std::pair write{command.header->session.get(), without_grant(*command.header)};
  if (system_body<LongHead>(command, SystemCommand::kLong) != nullptr) {
    return pieces_.contains(write) ? pieces_.at(write) : "";
  }
  const std::string_view body = statemachine::kv::as_text(command.body);
  const std::size_t at = body.find(text_);
  if (at == std::string_view::npos) return "";
  std::string excerpt(
      body.substr(at - std::min(at, kContextBytes), text_.size() + 2 * kContextBytes));
  // A client chose these bytes, so they must not be able to control the terminal.
  std::ranges::replace_if(
      excerpt, [](char each) { return each < ' ' || each > '~'; }, '.');
  if (system_body<PieceHead>(command, SystemCommand::kPiece) == nullptr) return excerpt;
  pieces_.try_emplace(write, std::move(excerpt));
  return "";
}

void TextFinder::begin(const RecordedBatch& batch, ReplayedGroups::Group& group) {
  group_ = &group;
  commands_ = batch.commands();
  for (std::uint32_t i = 0; i < commands_.size(); ++i) {
    const statemachine::CommandHeader& header = *commands_[i].header;
    if (header.flags != 0 || was_executed(group, header)) continue;
    if (std::string excerpt = excerpt_of(commands_[i]); !excerpt.empty()) {
      candidates_[i] = std::move(excerpt);
    }
  }
}

void TextFinder::end() {
  for (const auto& [index, excerpt] : std::exchange(candidates_, {})) {
    const statemachine::CommandHeader& header = *commands_[index].header;
    if (!was_executed(*group_, header) || header.service > cluster_.services.size()) continue;
    pieces_.erase({header.session, without_grant(header)});
    const bool is_plain = header.service != statemachine::kSystemService;
    found(index, is_plain ? cluster_.services[header.service - 1].name + ": " + excerpt : excerpt);
  }
}

}  // namespace annulus::tools
