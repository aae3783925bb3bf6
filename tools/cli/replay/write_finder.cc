#include "tools/cli/replay/write_finder.h"

#include <algorithm>

#include "services/entity/entity_protocol.h"

namespace annulus::tools {

void WriteFinder::begin(const RecordedBatch& batch, ReplayedGroups::Group& group) {
  using namespace statemachine;
  group_ = &group;
  commands_ = batch.commands();
  for (std::uint32_t i = 0; i < commands_.size(); ++i) {
    const CommandHeader& header = *commands_[i].header;
    if (header.flags != 0 || was_executed(group, header)) continue;
    if (const auto* const piece = system_body<PieceHead>(commands_[i], SystemCommand::kPiece)) {
      pieces_.try_emplace({header.session, without_grant(header), piece->index},
                          kv::as_text(commands_[i].body.subspan(sizeof *piece)));
    } else {
      pending_.push_back(i);
    }
  }
}

void WriteFinder::end() {
  using namespace statemachine;
  for (const std::uint32_t index : pending_) {
    const Command& command = commands_[index];
    if (!was_executed(*group_, *command.header)) continue;
    const auto* const head = system_body<LongHead>(command, SystemCommand::kLong);
    std::string text = head != nullptr
                           ? describe(head->service, take_pieces(*command.header))
                           : describe(command.header->service, kv::as_text(command.body));
    if (!text.empty()) found(index, std::move(text));
  }
  pending_.clear();
}

std::string WriteFinder::take_pieces(const statemachine::CommandHeader& header) {
  const auto first = pieces_.lower_bound({header.session, without_grant(header), 0});
  const auto end = pieces_.upper_bound({header.session, without_grant(header), UINT32_MAX});
  std::string body;
  for (auto piece = first; piece != end; ++piece) body += piece->second;
  pieces_.erase(first, end);
  return body;
}

/// Returns the service's name and a part of the write, or "" if the write is not one of those
/// sought.
std::string WriteFinder::describe(std::uint8_t service, std::string_view body) const {
  using namespace statemachine;
  constexpr std::size_t kContextBytes = 32;
  if (service == kSystemService) {
    std::vector<AtomicCommand> parts(body.size() / sizeof(AtomicPart));
    std::uint32_t count = 0;
    const bool is_group = body.starts_with(static_cast<char>(SystemCommand::kAtomic));
    if (!is_group || !parse_atomic(kv::as_bytes(body), parts, count)) return "";
    for (const AtomicCommand& part : std::span(parts).first(count)) {
      if (part.service == kSystemService) continue;
      if (std::string text = describe(part.service, kv::as_text(part.body)); !text.empty()) {
        return text;
      }
    }
    return "";
  }
  if (service > cluster_.services.size()) return "";
  const std::size_t at = sought_ == Sought::kText ? body.find(text_) : 0;
  if (at == std::string_view::npos) return "";
  if (sought_ == Sought::kEntity && !writes_entity(service, body)) return "";
  std::string excerpt(
      body.substr(at - std::min(at, kContextBytes), text_.size() + 2 * kContextBytes));
  // A client chose these bytes, so they must not be able to control the terminal.
  std::ranges::replace_if(
      excerpt, [](char each) { return each < ' ' || each > '~'; }, '.');
  return cluster_.services[service - 1].name + ": " + excerpt;
}

bool WriteFinder::writes_entity(std::uint8_t service, std::string_view body) const {
  if (!find_service(cluster_.services[service - 1].name)->has_entities) return false;
  statemachine::Footprint footprint;
  group_->replica.service(service).footprint(statemachine::kv::as_bytes(body), footprint);
  const std::uint64_t hash = statemachine::entity::entity_hash(text_);
  return std::ranges::any_of(footprint.accesses(), [hash](const statemachine::Access& access) {
    return access.write && access.first == hash && access.last == hash;
  });
}

}  // namespace annulus::tools
