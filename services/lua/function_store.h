// The replicated libraries of functions, as one hash in kInternalSpace. Its items are "c" + library
// with the code, "d" + library + " " + function with a byte of flags and then "+" + description if
// there is one, and "f" + function in lower case with the library. A cluster with partitions has a
// copy in every 16th key class, so that each partition has one wherever it moves. The first copy
// that is held is read, and all are written. It serves commands with kAnyKey.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "services/lua/interpreter.h"
#include "services/redis/call.h"

namespace annulus::statemachine::kv::redis::lua {

class FunctionStore {
 public:
  static constexpr std::string_view kUnusableError =
      "ERR this partition has no place for libraries; use EVAL instead";

  explicit FunctionStore(Keyspace& keys) : keys_(keys) {}

  /// Whether it holds a copy. A program that embeds the service can prevent that, by storing a
  /// string under that key or by making a partition of fewer than 16 classes.
  bool is_usable() { return first_copy() != nullptr; }

  std::uint64_t count_libraries();
  std::uint64_t function_count();
  /// Libraries are sorted by name.
  std::string name_at(std::uint64_t rank);
  /// The text is valid until the next call.
  std::optional<std::string_view> code_of(std::string_view library);
  std::optional<std::string> find_library_of(std::string_view function);
  /// They have no callbacks.
  std::vector<Function> functions_of(std::string_view library);

  /// What one copy of the library weighs.
  static std::uint64_t weight_of(const Library& library);
  /// Reserves the memory to put() so many libraries, which have this weight together. Replies with
  /// an error if it returns false.
  bool reserve(Call& call, std::uint64_t libraries, std::uint64_t weight) const;
  /// Replaces a library of the same name.
  void put(const Library& library);
  void remove(std::string_view library);
  void clear();
  /// Makes every held copy equal to the first, for a state that had one partition until now.
  void fill_other_copies();
  std::vector<Key> held_copies() const;

 private:
  Collection* first_copy();

  Keyspace& keys_;
};

}  // namespace annulus::statemachine::kv::redis::lua
