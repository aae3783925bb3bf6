#include "perf/bench/load/content.h"

#include <algorithm>
#include <cstring>
#include <string>

#include "perf/bench/load/key_chooser.h"

namespace annulus::bench {
namespace {

/// So many that the values of one batch hardly ever have a part in common.
constexpr std::size_t kBytes = 8u << 20;
constexpr std::uint64_t kWords = 8'192;

std::string word(Random& random) {
  constexpr const char* kSyllables[] = {"an", "ba", "ce", "do", "el", "fi", "go", "hu",
                                        "in", "ka", "lo", "me", "no", "or", "pa", "qui",
                                        "re", "si", "ta", "un", "ve", "wa", "xe", "zo"};
  std::string text;
  for (std::uint64_t left = 1 + random.below(4); left != 0; --left) {
    text += kSyllables[random.below(std::size(kSyllables))];
  }
  return text;
}

std::string digits(Random& random, std::uint64_t below) {
  return std::to_string(random.below(below));
}

std::string json_record(Random& random) {
  const std::string name = word(random);
  return R"({"id":)" + digits(random, 1'000'000'000) + R"(,"name":")" + name + " " + word(random) +
         R"(","email":")" + name + digits(random, 1'000) + R"(@example.com","age":)" +
         digits(random, 100) + R"(,"balance":)" + digits(random, 100'000) + "." +
         digits(random, 100) + R"(,"active":)" + (random.below(2) == 0 ? "false" : "true") +
         R"(,"created":"2024-0)" + std::to_string(1 + random.below(9)) + "-1" + digits(random, 10) +
         R"(T1)" + digits(random, 10) + ":2" + digits(random, 10) + R"(:00Z","tags":[")" +
         word(random) + R"(",")" + word(random) + "\"]}\n";
}

}  // namespace

Content make_content(ContentKind kind, std::uint64_t seed) {
  Random random(seed);
  std::vector<std::byte> bytes(kBytes);
  std::vector<std::string> words;
  for (std::uint64_t i = 0; kind == ContentKind::kText && i < kWords; ++i) {
    words.push_back(word(random) + " ");
  }
  Zipfian ranks(kWords);
  for (std::size_t at = 0; at < kBytes;) {
    std::string part(sizeof(std::uint64_t), '\0');
    if (kind == ContentKind::kJson) {
      part = json_record(random);
    } else if (kind == ContentKind::kText) {
      part = words[ranks.next(random)];
    } else {
      const std::uint64_t next = random.next();
      std::memcpy(part.data(), &next, sizeof next);
    }
    const std::size_t count = std::min(part.size(), kBytes - at);
    std::memcpy(&bytes[at], part.data(), count);
    at += count;
  }
  return std::make_shared<const std::vector<std::byte>>(std::move(bytes));
}

}  // namespace annulus::bench
