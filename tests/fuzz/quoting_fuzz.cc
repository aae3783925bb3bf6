// Text that somebody else has chosen is decoded as UTF-8 before it is printed. No control character
// may pass, apart from a line feed within the quotes of a shell's word.
#include <algorithm>
#include <cstdint>

#include "dataplane/quoting.h"
#include "dataplane/result.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  const auto is_control = [](unsigned char each) { return each < ' ' || each == 0x7f; };
  for (const std::string& line : {annulus::log_text(text), annulus::log_text(text, size / 2)}) {
    CHECK(std::ranges::none_of(line, is_control) && annulus::log_text(line) == line);
  }
  std::string word = annulus::shell_path(text);
  std::ranges::replace(word, '\n', ' ');
  CHECK(!word.starts_with('-') && annulus::log_text(word) == word);
  return 0;
}
