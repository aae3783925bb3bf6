// Counts the instructions of commands on keys of a thousand to ten million elements, by single
// steps, and fails if they grow faster than the logarithm of the size. It also counts those of
// deleting the key, which frees as much of it as each later tick does, and of renaming it.
//
// usage: collection_growth [ELEMENTS]
#include <sys/ptrace.h>
#include <sys/user.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmath>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <map>
#include <optional>

#include "perf/bench/load/collection_load.h"

namespace annulus::bench {
namespace {

constexpr std::uint64_t kSmallest = 1'000;
constexpr std::uint64_t kSamples = 4;
/// Freeing two segments of leaves looks at each of their items once.
constexpr std::uint64_t kDeleteInstructionsMax = 1'000'000;
/// The pages of a tree get new numbers in their new key class, but its items are not read.
constexpr std::uint64_t kRenamedElements = 100'000;
constexpr std::uint64_t kRenameInstructionsMax = 5 * kRenamedElements;
constexpr int kSkipped = 77;

/// Runs `action` in a copy of this process. An instruction that repeats itself counts once.
template <typename Action>
std::optional<std::uint64_t> count_instructions(const Action& action) {
  const pid_t child = fork();
  CHECK(child >= 0);
  if (child == 0) {
    if (ptrace(PTRACE_TRACEME, 0, nullptr, nullptr) != 0) _exit(kSkipped);
    raise(SIGSTOP);
    action();
    _exit(0);
  }
  std::uint64_t count = 0;
  int status = 0;
  for (std::uint64_t last = 0; waitpid(child, &status, 0) == child && WIFSTOPPED(status);) {
    CHECK(WSTOPSIG(status) == SIGSTOP || WSTOPSIG(status) == SIGTRAP);
    const auto at = static_cast<std::uint64_t>(
        ptrace(PTRACE_PEEKUSER, child, offsetof(user_regs_struct, rip), nullptr));
    count += std::exchange(last, at) != at ? 1 : 0;
    CHECK(ptrace(PTRACE_SINGLESTEP, child, nullptr, nullptr) == 0);
  }
  if (WEXITSTATUS(status) == kSkipped) return std::nullopt;
  return count;
}

/// Commands that take Redis constant or logarithmic time, around the element with this number.
std::vector<Words> quick_commands(std::string_view type, std::uint64_t number, std::uint64_t next) {
  const std::string name = element_name(number);
  const std::string at = std::to_string(number);
  const std::string id = add_element("stream", "k", number)[2];
  const Words add = add_element(type, "k", next);
  if (type == "hash") return {add, {"HGET", "k", name}, {"HDEL", "k", name}};
  if (type == "list") return {add, {"LPOP", "k"}, {"LMOVE", "k", "k", "RIGHT", "LEFT"}};
  if (type == "set") return {add, {"SISMEMBER", "k", name}, {"SPOP", "k"}};
  if (type == "zset") {
    return {add, {"ZRANK", "k", name}, {"ZRANGE", "k", at, at}, {"ZINCRBY", "k", "99", name}};
  }
  return {add, {"XRANGE", "k", id, "+", "COUNT", "1"}, {"XDEL", "k", id}};
}

using Counts = std::map<std::string, std::uint64_t>;  // by command

Counts count_commands(LocalStore& store, std::string_view type, std::uint64_t size) {
  std::map<std::string, std::vector<std::string>> bodies;
  for (std::uint64_t i = 1; i <= kSamples; ++i) {
    for (const Words& words : quick_commands(type, size * i / (kSamples + 1), size + i)) {
      bodies[words[0]].push_back(LocalStore::body_of(words));
    }
  }
  Counts counts;
  for (const auto& command : bodies) {
    const auto run_all = [&] {
      for (const std::string& body : command.second) store.run_body(body);
    };
    counts[command.first] = *count_instructions(run_all) / kSamples;
  }
  return counts;
}

bool grows_logarithmically(std::string_view type, std::uint64_t largest) {
  LocalStore store;
  std::vector<std::pair<std::uint64_t, Counts>> sizes;
  bool is_good = true;
  for (std::uint64_t size = kSmallest, filled = 0; size <= largest; size *= 100) {
    while (filled < size) store.run(add_element(type, "k", ++filled));
    sizes.emplace_back(size, count_commands(store, type, size));
    if (size != kRenamedElements) continue;
    const std::uint64_t renaming = *count_instructions([&] {
      store.run({"RENAME", "k", "other"});
    });
    std::printf("RENAME of a %s of %lu elements: %lu\n", std::string(type).c_str(), size, renaming);
    is_good &= renaming <= kRenameInstructionsMax;
  }
  for (const auto& [command, least] : sizes[0].second) {
    std::printf("%-10s", command.c_str());
    for (const auto& [size, counts] : sizes) {
      const double allowed = static_cast<double>(least) * std::log(size) / std::log(kSmallest);
      const bool is_over = static_cast<double>(counts.at(command)) > allowed + 1;
      std::printf(" %10lu%s", counts.at(command), is_over ? " (too many)" : "");
      is_good &= !is_over;
    }
    std::printf("\n");
  }
  const statemachine::kv::KvRequest remove{.op = statemachine::kv::KvOp::kRemove,
                                           .key = std::as_bytes(std::span{"k", 1})};
  std::string body(body_bytes(remove), '\0');
  encode(remove, std::as_writable_bytes(std::span{body}));
  const std::uint64_t deleting = *count_instructions([&] { store.run_body(body); });
  std::printf("DEL of the largest %s: %lu\n", std::string(type).c_str(), deleting);
  std::fflush(stdout);
  return is_good && deleting <= kDeleteInstructionsMax;
}

}  // namespace
}  // namespace annulus::bench

int main(int argc, char** argv) {
  using namespace annulus::bench;
  const std::uint64_t largest = argc > 1 ? std::strtoull(argv[1], nullptr, 10) : 10'000'000;
  if (largest < kSmallest) {
    std::fprintf(stderr, "usage: collection_growth [ELEMENTS], with at least 1000 elements\n");
    return 2;
  }
  if (!count_instructions([] {})) {
    std::printf("ptrace is not permitted here\n");
    return kSkipped;
  }
  std::printf("instructions per command with 1000 elements, and with each hundredfold of that\n");
  bool is_good = true;
  for (const std::string_view type : kCollectionTypes)
    is_good &= grows_logarithmically(type, largest);
  return is_good ? 0 : 1;
}
