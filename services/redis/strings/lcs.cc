#include "services/redis/strings/lcs.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// Bytes that lie next to each other in both strings.
struct CommonRun {
  std::size_t in_first;
  std::size_t in_second;
  std::size_t bytes;
};

/// Returns the runs of the subsequence, the last one first. Where several subsequences are equally
/// long it prefers to drop a byte of the second string, which gives the one that Redis gives.
std::vector<CommonRun> common_runs(std::string_view first, std::string_view second) {
  if (first.empty() || second.empty()) return {};
  count_work(16 * first.size() * second.size());
  // One row of lengths is enough, if each cell remembers where its length came from.
  std::vector<bool> drops_from_first(first.size() * second.size());
  std::vector<std::uint32_t> lengths(second.size() + 1);
  for (std::size_t i = 0; i < first.size(); ++i) {
    std::uint32_t diagonal = 0;
    for (std::size_t j = 0; j < second.size(); ++j) {
      const std::uint32_t above = lengths[j + 1];
      if (above > lengths[j]) drops_from_first[i * second.size() + j] = true;
      lengths[j + 1] = first[i] == second[j] ? diagonal + 1 : std::max(above, lengths[j]);
      diagonal = above;
    }
  }
  std::vector<CommonRun> runs;
  for (std::size_t i = first.size(), j = second.size(); i > 0 && j > 0;) {
    if (first[i - 1] != second[j - 1]) {
      --(drops_from_first[(i - 1) * second.size() + j - 1] ? i : j);
      continue;
    }
    if (runs.empty() || runs.back().in_first != i || runs.back().in_second != j) {
      runs.push_back({i, j, 0});
    }
    runs.back() = {--i, --j, runs.back().bytes + 1};
  }
  return runs;
}

struct LcsOptions {
  bool wants_length = false;
  bool wants_positions = false;
  bool with_run_lengths = false;
  std::int64_t run_bytes_least = 0;

  /// Replies with an error if it returns false.
  bool parse(Call& call) {
    for (std::size_t i = 3; i < call.size(); ++i) {
      if (call.is(i, "LEN")) {
        wants_length = true;
      } else if (call.is(i, "IDX")) {
        wants_positions = true;
      } else if (call.is(i, "WITHMATCHLEN")) {
        with_run_lengths = true;
      } else if (!call.is(i, "MINMATCHLEN") || i + 1 == call.size()) {
        call.error(kSyntaxError);
        return false;
      } else if (!call.integer(++i, run_bytes_least)) {
        return false;
      }
    }
    if (!wants_length || !wants_positions) return true;
    call.error("ERR If you want both the length and indexes, please just use IDX.");
    return false;
  }
};

void write_common_runs(Output& reply, const std::vector<CommonRun>& runs,
                       const LcsOptions& options) {
  const std::size_t mark = reply.mark();
  std::uint64_t count = 0;
  for (const CommonRun& run : runs) {
    if (std::cmp_less(run.bytes, options.run_bytes_least)) continue;
    ++count;
    reply.array(options.with_run_lengths ? 3 : 2);
    for (const std::size_t start : {run.in_first, run.in_second}) {
      reply.array(2);
      reply.count(start);
      reply.count(start + run.bytes - 1);
    }
    if (options.with_run_lengths) reply.count(run.bytes);
  }
  reply.array_at(mark, count);
}

}  // namespace

void lcs(Call& call) {
  Keyspace& keys = call.keys();
  for (const std::string_view key : {call[1], call[2]}) {
    if (keys.type_of(key).value_or(KvType::kString) != KvType::kString) {
      return call.error("ERR The specified keys must contain string values");
    }
  }
  LcsOptions options;
  if (!options.parse(call)) return;
  const auto size_of = [&](std::size_t i) { return std::uint64_t{keys.string(call[i]).size()}; };
  if ((size_of(1) + 1) * (size_of(2) + 1) > kLcsCellsMax) {
    return call.error(
        "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len");
  }
  const std::string first = keys.copy_of_string(call[1]);
  const std::string second = keys.copy_of_string(call[2]);
  const std::vector<CommonRun> runs = common_runs(first, second);
  std::string common;
  for (auto run = runs.rbegin(); run != runs.rend(); ++run) {
    common.append(first, run->in_first, run->bytes);
  }
  Output& reply = call.reply();
  if (options.wants_length) return reply.count(common.size());
  if (!options.wants_positions) return reply.bulk(common);
  reply.map(2);
  reply.bulk("matches");
  write_common_runs(reply, runs, options);
  reply.bulk("len");
  reply.count(common.size());
}

}  // namespace annulus::statemachine::kv::redis
