// Collects the keys of the command that one worker executes, and notes their patterns in the shared
// record unless they all have one hash tag. Commands are told apart by their names and by how their
// keys begin. The first few of each kind in a second are noted, and the rest are sampled, so a
// frequent command does not hide a rare one. Commands with one fixed key never get here.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "services/kv/combinations/shared_combinations.h"
#include "services/kv/kv_command.h"
#include "services/redis/body.h"

namespace annulus::statemachine::kv {

class CombinationSampler {
 public:
  /// `shared` outlives it.
  explicit CombinationSampler(SharedCombinations& shared) : shared_(shared) {}

  /// Notes a native command that must find all of its keys in one group.
  void note(const KvCommand& command, bool is_in_transaction);
  /// The transaction that is being executed has this command, whose work has no bound.
  void note_unbounded(std::string_view command) { unbounded_command_ = command; }
  /// Notes a transaction that has just been executed, if it must find all of its keys in one group,
  /// or all that it writes.
  void note(const AtomicHead& head, std::span<const AtomicCommand> parts, std::uint8_t service);

  /// Begins a Redis command with the keys that it names. end() follows.
  void begin(const redis::ParsedBody& parsed, bool is_in_transaction);
  /// Adds a key that the command turns out to use.
  void add(std::uint8_t space, std::string_view name);
  /// Notes that `command`, which is the present one or is called by it, needs every key.
  void add_every_key(std::string_view command);
  void end() {
    if (keys_.size() > 1) sample();
  }

 private:
  static constexpr std::size_t kKinds = 1'024;
  /// A command with more keys is sampled in several portions.
  static constexpr std::size_t kKeysMax = 64;

  /// A hash tag, or a name without one. kInternalSpace stands for the first group of replicas.
  struct Tag {
    std::uint8_t space = 0;
    std::uint32_t offset = 0;  // in `text_`
    std::uint32_t bytes = 0;
  };

  void start(std::string_view command);
  std::string_view text_of(const Tag& tag) const { return {text_.data() + tag.offset, tag.bytes}; }
  std::uint32_t weight_of(std::uint64_t signature);
  void sample();

  SharedCombinations& shared_;
  std::string_view command_;
  std::vector<Tag> keys_;  // None of the others equals the first.
  std::string text_;
  std::uint16_t databases_ = 0;
  bool is_transaction_dependent_ = false;
  std::string_view unbounded_command_;
  std::string transaction_name_;
  std::array<SampleCounter, kKinds> kinds_{};
};

}  // namespace annulus::statemachine::kv
