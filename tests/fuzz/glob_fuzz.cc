// Clients choose patterns and the texts that they are matched with. The automaton must agree with
// the matcher of earlier levels, which has none. The first byte is the length of the pattern.
#include "dataplane/result.h"
#include "services/kv/kv_glob.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  namespace kv = annulus::statemachine::kv;
  constexpr annulus::consensus::Rules kWithoutAutomaton{6};
  if (size == 0 || size - 1 < data[0]) return 0;
  const std::string_view both(reinterpret_cast<const char*>(data + 1), size - 1);
  const std::string_view pattern = both.substr(0, data[0]);
  kv::Glob glob(pattern);
  // The second text meets the automaton that the first one may have built.
  for (const std::string_view text : {both.substr(data[0]), both}) {
    CHECK(glob.matches(text) == kv::matches_glob(pattern, text, kWithoutAutomaton));
  }
  return 0;
}
