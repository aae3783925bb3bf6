// Copies and appends short texts. Most elements of collections have a few bytes, for which a call
// of memcpy() takes several times as long as the copy.
#pragma once

#include <cstddef>
#include <cstring>
#include <string>
#include <string_view>

namespace annulus::statemachine::kv {

/// The two words overlap unless the text has twice their size.
template <std::size_t kWordBytes>
[[gnu::always_inline]] inline void copy_both_ends(char* to, std::string_view text) {
  const std::size_t last = text.size() - kWordBytes;
  std::memcpy(to, text.data(), kWordBytes);
  std::memcpy(to + last, text.data() + last, kWordBytes);
}

/// Returns the end of the copy.
[[gnu::always_inline]] inline char* copy_text(char* to, std::string_view text) {
  const std::size_t size = text.size();
  if (size > 32) {
    std::memcpy(to, text.data(), size);
  } else if (size >= 16) {
    copy_both_ends<16>(to, text);
  } else if (size >= 8) {
    copy_both_ends<8>(to, text);
  } else if (size >= 4) {
    copy_both_ends<4>(to, text);
  } else if (size != 0) {
    copy_both_ends<1>(to, text);
    to[size / 2] = text[size / 2];
  }
  return to + size;
}

/// The texts do not lie in `to`.
template <typename... Texts>
[[gnu::flatten]] void append_joined(std::string& to, Texts... texts) {
  const std::size_t begin = to.size();
  const std::size_t end = (begin + ... + texts.size());
  to.resize_and_overwrite(end, [&](char* all, std::size_t) {
    char* next = all + begin;
    ((next = copy_text(next, texts)), ...);
    return end;
  });
}

}  // namespace annulus::statemachine::kv
