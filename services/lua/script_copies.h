// Copies of the stored scripts, libraries and budgets that were used lately. A script that runs
// beside other workers reads these, because the stored ones lie in key classes that it may not
// touch. They change only during a command that runs alone, so readers need no lock.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>

#include "services/kv/table/kv_directory.h"
#include "services/lua/budgets.h"

namespace annulus::statemachine::kv::redis::lua {

class ScriptCopies {
 public:
  struct Script {
    std::string text;
    std::uint64_t text_hash = 0;
    /// ScriptStore::note_use() would change nothing.
    bool is_use_noted = false;
  };

  explicit ScriptCopies(const KvDirectory& directory) : directory_(directory) {}

  /// They are current after refresh(), and while do_clocks_agree() is true.
  const Budgets& budgets() const { return budgets_; }
  // These return null if there is no copy, or if the stored keys have changed since it was made.

  const Script* find_script(std::string_view digest) const { return find_in(scripts_, digest); }
  /// Returns the code of the function's library.
  const std::string* find_function(std::string_view name) const {
    const std::string* const library = find_in(library_of_function_, name);
    return library != nullptr ? find_in(libraries_, *library) : nullptr;
  }

  /// Whether the clocks of all held classes are known to agree. They then do so until a class is
  /// loaded, which outdates the copies.
  bool do_clocks_agree() const { return is_current() && do_clocks_agree_; }
  void set_clocks_agree(bool agree) { do_clocks_agree_ = agree; }

  /// Drops all copies if they are outdated or too many. `stored` are the present budgets. It
  /// precedes the following calls.
  void refresh(const Budgets& stored) {
    if (is_current() && bytes_ <= kBytesMax) return;
    scripts_.clear();
    library_of_function_.clear();
    libraries_.clear();
    bytes_ = 0;
    budgets_ = stored;
    version_ = directory_.scripts_version();
  }
  /// Since refresh(), nothing but the use of this script may have been stored.
  const Script& add_script(std::string_view digest, Script script) {
    version_ = directory_.scripts_version();
    bytes_ += kBytesPerCopy + script.text.size();
    return scripts_[std::string(digest)] = std::move(script);
  }
  const std::string& add_function(std::string_view name, const std::string& library,
                                  std::string_view code) {
    library_of_function_.emplace(name, library);
    const auto [copy, is_new] = libraries_.try_emplace(library, code);
    bytes_ += kBytesPerCopy + name.size() + library.size() + (is_new ? code.size() : 0);
    return copy->second;
  }

 private:
  static constexpr std::size_t kBytesMax = 16U << 20U;
  static constexpr std::size_t kBytesPerCopy = 192;

  template <typename Value>
  using ByName = std::map<std::string, Value, std::less<>>;

  bool is_current() const { return version_ == directory_.scripts_version(); }
  template <typename Value>
  const Value* find_in(const ByName<Value>& copies, std::string_view name) const {
    const auto found = copies.find(name);
    return found != copies.end() && is_current() ? &found->second : nullptr;
  }

  const KvDirectory& directory_;
  std::uint64_t version_ = 0;
  std::size_t bytes_ = 0;
  Budgets budgets_;
  bool do_clocks_agree_ = false;
  ByName<Script> scripts_;
  ByName<std::string> library_of_function_;
  ByName<std::string> libraries_;
};

}  // namespace annulus::statemachine::kv::redis::lua
