#include "proxy/cluster/script_spreader.h"

#include <array>

#include "dataplane/hash.h"
#include "services/lua/budgets.h"
#include "services/lua/internal_commands.h"
#include "services/redis/body.h"

namespace annulus::proxy {

void ScriptSpreader::spread(Connection& connection, std::string_view script, Nanos now) {
  if (state_.refuses_commands || sessions_.is_cluster_silent() ||
      script.size() > redis::lua::kScriptBytesMax) {
    return;
  }
  const std::uint64_t hash =
      dataplane::hash_bytes(statemachine::kv::as_bytes(script)) >> (64U - kIdBits);
  if (may_skip(hash, now)) return;
  if (!texts_.contains(hash)) {
    const std::array arguments{redis::lua::kStoreTextCommand, script};
    std::vector<std::byte> body(redis::body_bytes(arguments));
    if (!state_.shared.long_input_budget.take(body.size())) return;
    redis::encode({}, arguments, body);
    texts_[hash] = {std::move(body), {}, now + state_.options.deadline};
  }
  DCHECK(!connection.parked);
  connection.parked = true;
  texts_[hash].waiters.emplace_back(&connection, connection.id);
}

/// The proxy does not hear of an eviction, or of a SCRIPT FLUSH elsewhere. So it relies on a stored
/// text only for a second, and only if texts are repeated so often that storing each would be slow.
bool ScriptSpreader::may_skip(std::uint64_t hash, Nanos now) {
  constexpr std::uint64_t kRepeatsSentPerSecond = 8;
  constexpr std::size_t kRememberedTextsMax = 256;  // Groups evict beyond about twice as many.
  if (now >= forgets_at_ || stored_.size() > kRememberedTextsMax) {
    stored_.clear();
    repeats_ = 0;
    forgets_at_ = now + kSecond;
  }
  return stored_.contains(hash) && ++repeats_ > kRepeatsSentPerSecond;
}

void ScriptSpreader::send(Nanos now) {
  for (auto at = texts_.begin(); at != texts_.end();) {
    Text& text = at->second;
    text.is_sent = text.is_sent || sessions_.submit_own(statemachine::PartitionMap::kAnyGroup, 0,
                                                        text.body, tag_for(at->first), now);
    at = text.is_sent || now < text.ends_at ? std::next(at) : finish(at);
  }
}

void ScriptSpreader::on_answer(const statemachine::Completion& completion, Nanos now) {
  using statemachine::CommandStatus;
  const auto text = texts_.find(id_of(completion));
  CHECK(text != texts_.end() && text->second.is_sent);
  text->second.is_sent = false;
  if (completion.status == CommandStatus::kNoSuchSession && now < text->second.ends_at) return;
  if (completion.status == CommandStatus::kOk) stored_.insert(text->first);
  finish(text);
}

ScriptSpreader::Texts::iterator ScriptSpreader::finish(Texts::iterator text) {
  for (const auto& [connection, id] : text->second.waiters) {
    if (connection->id == id) connections_.resume(*connection);
  }
  state_.shared.long_input_budget.give_back(text->second.body.size());
  return texts_.erase(text);
}

}  // namespace annulus::proxy
