// Generates the commands of a workload for WorkloadClient, and checks their replies. Each write
// raises the version of its key by one. A reply must show a version that is no older than what was
// acknowledged before its command was sent, and no newer than what has been sent since.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "perf/bench/load/key_chooser.h"
#include "perf/bench/workloads/workload_table.h"

namespace annulus::bench {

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
  /// The keys must not exist. `script_sha` is what SCRIPT LOAD returned for the family's script.
  CheckedCommands(const ClientWorkload& workload, std::uint32_t keys, std::string script_sha,
                  KeyOptions key_options = {});

  std::uint32_t keys() const { return static_cast<std::uint32_t>(versions_.size()); }

  /// These append one command to `request`. Background writers have the last connection numbers.
  SentCommand append_next(std::uint32_t connection, std::string& request);
  SentCommand append_write(std::uint32_t key, std::string& request);
  SentCommand append_read(std::uint32_t key, std::string& request);

  /// Returns whether `reply`, one whole reply in wire form, is correct.
  bool accept(const SentCommand& command, std::string_view reply);
  /// Call this in place of accept() for a command that may or may not have been executed. If it is
  /// a write, reads of its key may return any version that has been sent from then on.
  void on_failure(const SentCommand& command);

 private:
  struct Versions {
    std::uint32_t sent = 0;
    std::uint32_t acknowledged = 0;
    bool is_doubtful = false;
  };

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
  std::vector<Versions> versions_;  // by key
  /// In wire form, a value is this head, its key and version in binary, and this tail.
  const std::string value_head_;
  std::string value_tail_;
  Random random_{1};
  Zipfian hot_keys_;
};

}  // namespace annulus::bench
