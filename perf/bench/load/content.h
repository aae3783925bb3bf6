// What values of the load generator consist of, for experiments in which it matters how much they
// repeat themselves.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <vector>

namespace annulus::bench {

enum class ContentKind : std::uint8_t {
  kJson,    // records with the same fields
  kText,    // words, some much more often than others
  kRandom,  // bytes that nothing makes shorter
};
constexpr const char* kContentNames[] = {"JSON", "text", "random"};

/// Values are parts of it, taken anywhere.
using Content = std::shared_ptr<const std::vector<std::byte>>;
Content make_content(ContentKind kind, std::uint64_t seed);

}  // namespace annulus::bench
