#include "proxy/protocol/commands/parallel_scripts.h"

#include "services/lua/budgets.h"
#include "services/lua/sha1.h"
#include "services/lua/shebang.h"

namespace annulus::proxy {
namespace {

namespace lua = statemachine::kv::redis::lua;

/// Beyond this the proxy forgets all texts.
constexpr std::size_t kKnownTextBytesMax = 8U << 20U;

}  // namespace

redis::Arguments ParallelScripts::rewrite(const CommandInfo& command, redis::Arguments arguments) {
  const std::string_view name = command.name;
  if (name == "script|flush" || text_bytes_ > kKnownTextBytesMax) {
    by_digest_.clear();
    text_bytes_ = 0;
  }
  if (name == "script|load") learn(arguments[2]);
  const Known* script = nullptr;
  if (name == "eval" || name == "eval_ro") script = learn(arguments[1]);
  if (name == "evalsha" || name == "evalsha_ro") script = find(arguments[1]);
  if (script == nullptr) return arguments;
  rewritten_.assign(arguments.begin(), arguments.end());
  rewritten_[0] = script->only_reads || name.ends_with("_ro") ? "eval_keys_ro" : "eval_keys";
  rewritten_[1] = script->text;
  return rewritten_;
}

const ParallelScripts::Known* ParallelScripts::learn(std::string_view text) {
  if (text.size() > lua::kScriptBytesMax) return nullptr;
  const lua::Shebang shebang = lua::parse_shebang(text);
  // A script that writes beside other commands cannot run in a full store.
  if (!shebang.declared_keys || (shebang.allow_oom && !shebang.no_writes)) return nullptr;
  const lua::Digest digest = lua::sha1(text);
  if (const Known* const known = find(digest.text())) return known->text == text ? known : nullptr;
  by_digest_.emplace(digest.text(), Known{std::string(text), shebang.no_writes});
  text_bytes_ += text.size();
  return nullptr;
}

const ParallelScripts::Known* ParallelScripts::find(std::string_view digest) const {
  const auto found = by_digest_.find(digest);
  return found == by_digest_.end() ? nullptr : &found->second;
}

}  // namespace annulus::proxy
