#include "services/lua/function_store.h"

#include <array>

#include "consensus/membership/partitions.h"
#include "services/redis/combinations/command_bounds.h"
#include "services/redis/executor.h"
#include "services/redis/keys/key_transfer.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

constexpr std::uint32_t kClassesPerCopy = 16;
constexpr std::uint32_t kCopies = kKeyClasses / kClassesPerCopy;
static_assert(consensus::kPartitionsMax <= kCopies, "every partition must hold a copy");

constexpr std::string_view kCodeSection = "c";
constexpr std::string_view kDetailsSection = "d";
constexpr std::string_view kFunctionSection = "f";

/// The names have no braces, so their classes are the same whether keys are placed by tag or not.
std::array<std::string, kCopies> find_copy_names() {
  std::array<std::string, kCopies> names;
  for (std::uint32_t found = 0, number = 0; found < kCopies; ++number) {
    const std::string name = "functions:" + std::to_string(number);
    const std::uint32_t key_class =
        class_of(KvTable::hash_of(StoredKey(kInternalSpace, name).bytes()));
    if (key_class % kClassesPerCopy != 0 || !names[key_class / kClassesPerCopy].empty()) continue;
    names[key_class / kClassesPerCopy] = name;
    ++found;
  }
  return names;
}

std::string code_key(std::string_view library) { return std::string(kCodeSection).append(library); }

std::string details_prefix(std::string_view library) {
  return std::string(kDetailsSection).append(library).append(" ");
}

std::string function_key(std::string_view function) {
  return std::string(kFunctionSection).append(in_lower_case(function));
}

/// Calls `visit(key, value)` for each item that stands for the library.
template <typename Visit>
void for_each_item_of(const Library& library, const Visit& visit) {
  visit(code_key(library.name), library.text);
  for (const auto& [lower_name, function] : library.functions.by_name) {
    std::string details(1, static_cast<char>(function.flags));
    if (function.description) details.append("+").append(*function.description);
    visit(details_prefix(library.name) + function.name, details);
    visit(function_key(lower_name), library.name);
  }
}

std::vector<Function> functions_in(const Collection& copy, std::string_view library) {
  const std::string prefix = details_prefix(library);
  std::vector<Function> functions;
  for (std::uint64_t rank = copy.lower_bound(prefix); rank < copy.size(); ++rank) {
    const Item item = copy.at(rank);
    if (!item.key.starts_with(prefix)) break;
    Function& function = functions.emplace_back();
    function.name = item.key.substr(prefix.size());
    function.flags = item.value.empty() ? 0 : static_cast<std::uint8_t>(item.value[0]);
    if (item.value.size() > 1) function.description = item.value.substr(2);
  }
  return functions;
}

/// Copies can differ after a merge, if a full partition had refused a library. So this goes by what
/// the copy itself says.
void remove_from(Collection& copy, std::string_view library) {
  for (const Function& function : functions_in(copy, library)) {
    copy.remove(details_prefix(library) + function.name);
    const std::string key = function_key(function.name);
    if (copy.find(key) == library) copy.remove(key);
  }
  copy.remove(code_key(library));
}

}  // namespace

std::vector<Key> FunctionStore::held_copies() const {
  static const std::array<std::string, kCopies> kNames = find_copy_names();
  std::vector<Key> held;
  for (std::uint32_t i = 0; i < (keys_.table().placement().is_partitioned ? kCopies : 1); ++i) {
    const Key key(kInternalSpace, kNames[i]);
    if (keys_.may_access(key)) held.push_back(key);
  }
  return held;
}

Collection* FunctionStore::first_copy() {
  const std::vector<Key> held = held_copies();
  return held.empty() ? nullptr : keys_.open(held.front(), KvType::kHash);
}

std::uint64_t FunctionStore::count_libraries() {
  const Collection* const copy = first_copy();
  return copy == nullptr ? 0 : copy->lower_bound(kDetailsSection);
}

std::uint64_t FunctionStore::function_count() {
  const Collection* const copy = first_copy();
  return copy == nullptr ? 0 : copy->size() - copy->lower_bound(kFunctionSection);
}

std::string FunctionStore::name_at(std::uint64_t rank) {
  const std::string_view key = first_copy()->key_at(rank);
  return std::string(key.starts_with(kCodeSection) ? key.substr(kCodeSection.size()) : key);
}

std::optional<std::string_view> FunctionStore::code_of(std::string_view library) {
  const Collection* const copy = first_copy();
  return copy == nullptr ? std::nullopt : copy->find(code_key(library));
}

std::optional<std::string> FunctionStore::find_library_of(std::string_view function) {
  const Collection* const copy = first_copy();
  if (copy == nullptr) return std::nullopt;
  return std::optional<std::string>(copy->find(function_key(function)));
}

std::vector<Function> FunctionStore::functions_of(std::string_view library) {
  const Collection* const copy = first_copy();
  return copy == nullptr ? std::vector<Function>() : functions_in(*copy, library);
}

std::uint64_t FunctionStore::weight_of(const Library& library) {
  std::uint64_t bytes = 0;
  for_each_item_of(library, [&bytes](std::string_view key, std::string_view value) {
    bytes += item_weight(key.size(), value.size());
  });
  return bytes;
}

bool FunctionStore::reserve(Call& call, std::uint64_t libraries, std::uint64_t weight) const {
  const bool is_divided = !call.executor().held().has({0, kKeyClasses - 1});
  const std::uint64_t weight_max = library_weight_max(call.arguments());
  if (is_divided && keys_.rules().has_shared_credit() && weight > weight_max) {
    call.error("ERR the code, names and descriptions of the functions take " +
               std::to_string(weight) + " bytes, and a cluster with several groups allows " +
               std::to_string(weight_max) +
               " for a command of this size; load one library at a time, with fewer generated "
               "functions or shorter descriptions");
    return false;
  }
  return call.reserve((libraries * Call::kNewKeyGrowth + weight) * held_copies().size());
}

void FunctionStore::put(const Library& library) {
  for (const Key& key : held_copies()) {
    Collection* const copy = keys_.open(key, KvType::kHash);
    if (copy == nullptr) continue;
    remove_from(*copy, library.name);
    for_each_item_of(library, [copy](std::string_view item_key, std::string_view value) {
      copy->put(item_key, value);
    });
    keys_.commit();
  }
}

void FunctionStore::remove(std::string_view library) {
  for (const Key& key : held_copies()) {
    if (Collection* const copy = keys_.open(key, KvType::kHash)) remove_from(*copy, library);
    keys_.commit();
  }
}

void FunctionStore::fill_other_copies() {
  const std::vector<Key> held = held_copies();
  // The backup of several groups brings copies that an undivided cluster does not keep up to date.
  for (std::size_t i = 1; i < held.size(); ++i) keys_.remove(held[i]);
  if (held.empty() || keys_.type_of(held.front()) != KvType::kHash) return;
  for (std::size_t i = 1; i < held.size(); ++i) copy_key(keys_, held.front(), held[i]);
}

void FunctionStore::clear() {
  for (const Key& key : held_copies()) keys_.remove(key);
}

}  // namespace annulus::statemachine::kv::redis::lua
