// For tests: a seeded stream of the B-tree's commands.
#pragma once

#include <cstdint>
#include <random>
#include <string>
#include <vector>

#include "services/btree/btree_bodies.h"

namespace annulus::statemachine::btree {

/// Commands of all kinds, by anyone, over keys that lie close and far apart.
class Stream {
 public:
  explicit Stream(std::uint64_t seed) : random_(seed) {}

  std::string next() {
    const std::uint64_t kind = random_() % 20'000;
    const std::uint64_t key = this->key();
    if (kind < 12'000) return insert_body(key, value());
    if (kind < 16'000) return body_of({.op = BtreeOp::kDelete, .key = key});
    if (kind < 17'600) return body_of({.op = BtreeOp::kRead, .key = key});
    const std::uint64_t last = kind % 10 == 0 ? this->key() : key + random_() % 50;
    if (kind < 18'800) return range_body(key, last, static_cast<std::uint32_t>(random_() % 40));
    if (kind < 19'700) return body_of({.op = BtreeOp::kCount, .key = key, .last = last});
    if (kind == 19'999) return body_of({.op = BtreeOp::kClear});
    return insert_body(key, "cut short").substr(0, random_() % 24);
  }
  std::vector<std::string> next(std::size_t count) {
    std::vector<std::string> bodies(count);
    for (std::string& body : bodies) body = next();
    return bodies;
  }

 private:
  std::uint64_t key() {
    switch (random_() % 4) {
      case 0:
        return random_() >> random_() % 64;
      case 1:
        return (random_() % 2 + 1) << 33 | random_() % 100'000;  // two classes that grow large
      default:
        return random_() % 3'000;
    }
  }
  std::string value() {
    const std::uint64_t size = random_() % 4 == 0 ? 8 : random_() % (kValueBytesMax + 1);
    return std::string(size, static_cast<char>('a' + random_() % 26));
  }

  std::mt19937_64 random_;
};

}  // namespace annulus::statemachine::btree
