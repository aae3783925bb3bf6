// A tag rule puts keys into one key class, as a hash tag in their names would. The classes of all
// rules lie in the first slice, so their keys stay with the first group of replicas. The engine
// replicates the rules as bytes, which the store and the command line decode.
#pragma once

#include <bitset>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "dataplane/result.h"

namespace annulus::statemachine::kv {

constexpr std::size_t kTagRulesMax = 32;

struct TagRule {
  /// It has up to 64 printable characters without spaces, and decides the class.
  std::string name;
  /// These apply in every database. A `*` matches any bytes, and nothing else is special. A key
  /// with a hash tag is matched by that tag alone.
  std::vector<std::string> patterns = {};
  /// A bit for each database whose keys all belong to the rule.
  std::uint16_t databases = 0;

  bool operator==(const TagRule&) const = default;
};

/// A valid list of rules, prepared for matching. A key belongs to the first rule that it matches.
class TagRules {
 public:
  /// The error says which rule is invalid, or which limit the list exceeds.
  static Result<TagRules> make(std::vector<TagRule> rules);
  static Result<TagRules> decode(std::span<const std::byte> bytes);
  /// An empty list has no bytes.
  std::vector<std::byte> encode() const;

  const std::vector<TagRule>& rules() const { return rules_; }
  /// The index of the rule that a key belongs to. The store's internal keys belong to none.
  std::optional<std::size_t> find(std::uint8_t database, std::string_view key) const;
  std::uint32_t class_of_rule(std::size_t index) const { return classes_[index]; }

 private:
  struct Pattern {
    std::vector<std::string> pieces;  // what lies around the stars
    std::size_t rule = 0;

    bool matches(std::string_view text) const;
  };

  void add(TagRule rule);

  std::vector<TagRule> rules_;
  std::vector<std::uint32_t> classes_;
  std::vector<Pattern> patterns_;
  // Most keys begin otherwise than any pattern, and need only be compared with the unanchored ones.
  std::bitset<256> first_bytes_;
  std::vector<Pattern> unanchored_;
  std::uint16_t databases_ = 0;
};

}  // namespace annulus::statemachine::kv
