#include "services/kv/kv_tag.h"

#include <bit>
#include <cstring>
#include <utility>

#if defined(__SSE2__)
#include <emmintrin.h>
#endif

// With XXH3 inlined for a constant seed, the hash saves most of what the search for a brace costs.
#define XXH_INLINE_ALL
#include <xxhash.h>

namespace annulus::statemachine::kv {
namespace {

using KeyBlock [[gnu::vector_size(16)]] = signed char;
using KeyWords [[gnu::vector_size(16)]] = std::uint64_t;

template <typename Word>
Word load_key_bytes(const std::byte* at) {
  Word word{};
  std::memcpy(&word, at, sizeof word);
  return word;
}

bool has_any(KeyBlock matches) {
#if defined(__SSE2__)
  return _mm_movemask_epi8(std::bit_cast<__m128i>(matches)) != 0;
#else
  const auto words = std::bit_cast<KeyWords>(matches);
  return (words[0] | words[1]) != 0;
#endif
}

/// Searches the first and the last word of a key, which may overlap.
template <typename Word>
bool has_brace_in_ends(Bytes key) {
  const KeyWords ends{load_key_bytes<Word>(key.data()),
                      load_key_bytes<Word>(key.last(sizeof(Word)).data())};
  return has_any(std::bit_cast<KeyBlock>(ends) == '{');
}

[[gnu::noinline]] std::uint64_t hash_any_key(Bytes key) {
  constexpr std::uint64_t kClassMask = std::uint64_t{0xff} << 56U;
  const std::uint64_t hash = dataplane::hash_bytes(key);
  const Bytes tag = hash_tag(key);
  if (tag.size() == key.size()) return hash;
  return (dataplane::hash_bytes(tag) & kClassMask) | (hash & ~kClassMask);
}

/// The key is longer than `kHalf` bytes, and at most twice as long.
template <std::size_t kHalf>
[[gnu::noinline, gnu::flatten]] std::uint64_t hash_two_halves(Bytes key) {
  if (key.size() <= kHalf || key.size() > 2 * kHalf) std::unreachable();
  KeyBlock matches{};
  for (std::size_t at = 0; at < kHalf; at += sizeof(KeyBlock)) {
    matches |= (load_key_bytes<KeyBlock>(&key[at]) == '{') |
               (load_key_bytes<KeyBlock>(&key.last(kHalf)[at]) == '{');
  }
  return has_any(matches) ? hash_any_key(key) : XXH3_64bits(key.data(), key.size());
}

}  // namespace

/// The ranges of sizes are those of XXH3, so the compiler tests each only once.
[[gnu::flatten]] std::uint64_t hash_with_class_of_tag(Bytes key) {
  if (key.size() > 16) {
    if (key.size() <= 32) return hash_two_halves<16>(key);
    if (key.size() <= 64) return hash_two_halves<32>(key);
    return key.size() <= 128 ? hash_two_halves<64>(key) : hash_any_key(key);
  }
  if (key.size() > 8) [[likely]] {
    if (has_brace_in_ends<std::uint64_t>(key)) return hash_any_key(key);
  } else if (key.size() >= 4) {
    if (has_brace_in_ends<std::uint32_t>(key)) return hash_any_key(key);
  } else if (key.size() == 3 && key[0] == std::byte{'{'}) {
    return hash_any_key(key);
  }
  return XXH3_64bits(key.data(), key.size());
}

}  // namespace annulus::statemachine::kv
