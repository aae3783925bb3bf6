// Generates the commands of a Redis workload, and checks their replies. Each write
// raises the version of its key by one. A reply must show a version that is no older than what was
// acknowledged before its command was sent, and no newer than what has been sent since.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "perf/bench/load/key_chooser.h"

namespace annulus::bench {

enum class CommandFamily : std::uint8_t { kStrings, kRateLimiter, kJobQueue, kSortedSet };

struct ClientWorkload {
  const char* name = "";  // for --workload
  const char* label = "";
  CommandFamily family = CommandFamily::kStrings;
  std::uint32_t connections = 50;
  std::uint32_t pipeline = 1;
  std::uint32_t read_percent = 0;
  std::uint32_t value_bytes = 100;
  std::uint32_t keys_max = UINT32_MAX;  // It limits --keys.
  /// Further connections that only write. Their commands are counted apart.
  std::uint32_t background_writers = 0;
  bool has_hot_keys = false;
  const char* keyspace_events = "";
};

/// The Lua script that a family calls, or an empty string.
std::string script_of(CommandFamily family);

struct SentCommand {
  std::uint32_t key = 0;
  std::uint32_t version_min = 0;
  std::uint32_t version_max = UINT32_MAX;
  bool is_write = false;
};

/// How the keys are named, and for how long strings live.
struct KeyOptions {
  std::string prefix = "key:";
  std::uint32_t first_number = 0;
  std::uint32_t ttl_seconds = 0;  // 0 means forever.
};

class CheckedCommands {
 public:
  struct KeyVersions {
    std::uint32_t sent = 0;
    std::uint32_t acknowledged = 0;
  };
  using Versions = std::vector<KeyVersions>;  // by key

  /// The keys must not exist. `script_sha` is what SCRIPT LOAD returned for the family's script.
  CheckedCommands(const ClientWorkload& workload, std::uint32_t keys, std::string script_sha,
                  KeyOptions key_options = {});

  std::uint32_t keys() const { return static_cast<std::uint32_t>(versions_.size()); }
  const ClientWorkload& workload() const { return workload_; }
  const Versions& versions() const { return versions_; }
  /// Call this when a server is put back to a copy of its files, with the versions of that time.
  void go_back_to(const Versions& earlier);

  /// These append one command to `request`. Background writers have the last connection numbers.
  /// `lower_percent` is the probability of a key in the lower half.
  SentCommand append_next(std::uint32_t connection, std::string& request,
                          std::uint32_t lower_percent = 50);
  SentCommand append_write(std::uint32_t key, std::string& request);
  SentCommand append_read(std::uint32_t key, std::string& request);

  /// Returns whether `reply`, one whole reply in wire form, is correct.
  bool accept(const SentCommand& command, std::string_view reply);
  /// Call this in place of accept() for a command that may or may not have been executed. Such a
  /// write may take effect at any later time, or never.
  void on_failure(const SentCommand& command);

 private:
  std::uint32_t draw_key(std::uint32_t lower_percent);
  std::string name_of_key(std::uint32_t key) const;
  bool is_possible(const SentCommand& command, std::uint32_t version) const;
  bool is_correct_read(const SentCommand& command, std::string_view reply) const;

  const ClientWorkload workload_;
  const std::string script_sha_;
  const KeyOptions key_options_;
  /// In wire form, a write of a value is this head, its key, its value and this tail.
  std::string set_head_;
  std::string set_tail_;
  std::string get_head_;
  /// Only one connection sets each key, so that its versions are written in order. Scripts count
  /// on the server, and any connection calls them with any key.
  const std::uint32_t writers_;
  const std::uint32_t first_writer_;
  Versions versions_;
  std::set<std::pair<std::uint32_t, std::uint32_t>> failed_writes_;  // keys and versions
  /// In wire form, a value is this head, its key and version in binary, and this tail.
  const std::string value_head_;
  std::string value_tail_;
  Random random_{1};
  Zipfian hot_keys_;
};

}  // namespace annulus::bench
