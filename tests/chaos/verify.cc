#include "tests/chaos/verify.h"

#include <algorithm>
#include <bit>
#include <set>
#include <utility>

#include "tests/chaos/precedence_graph.h"

namespace annulus::chaos {
namespace {

/// One state of a key. The initial state has no writer.
struct Version {
  const Transaction* writer = nullptr;
  std::vector<const Transaction*> witnesses;  // the writer and the readers
};

struct KeyHistory {
  std::map<TransactionId, Version> versions;  // by writer
  std::vector<std::pair<const Transaction*, const Access*>> answers;
};

Reason connection_reason(const Transaction& earlier, const Transaction& later) {
  if (earlier.writes()) return later.writes() ? kWriteThenWrite : kWriteThenRead;
  return later.writes() ? kReadThenWrite : kReadThenRead;
}

/// Why a witness of `older` precedes one of `newer`. Real time makes any other reason needless.
Reasons reasons_for_order(const Version& older, const Version& newer) {
  Reasons reasons = 0;
  for (const Transaction* first : older.witnesses) {
    if (!first->is_complete()) continue;
    for (const Transaction* second : newer.witnesses) {
      if (first->ended < second->sent) return kData;
      if (first->connection == second->connection && first->id < second->id && first->is_in_order &&
          second->is_in_order) {
        reasons |= connection_reason(*first, *second);
      }
    }
  }
  return reasons;
}

/// The graph has a node for each transaction, and one for the moment at which it was sent. A
/// transaction of unknown outcome precedes nothing unless it was seen, so it may also not have run.
class Verifier {
 public:
  explicit Verifier(const History& history) : history_(history), graph_(2 * history.size() + 1) {}

  Verdict run() {
    for (auto& [key, uses] : split_by_key()) {
      ++verdict_.keys;
      if (!add_readers(key, uses)) continue;
      key.is_appended() ? order_appends(key, uses) : order_overwrites(uses);
    }
    add_real_time();
    add_connections();
    add_timeouts();
    // Adding one kind of edge at a time tells which promise is broken.
    constexpr Reasons kStrict = kRealTime | kData;
    constexpr Reasons kAfterWrites = kStrict | kWriteThenWrite | kWriteThenRead;
    find_cycle(Anomaly::kNotSerializable, kRealTime, kData);
    find_cycle(Anomaly::kWritesReordered, kStrict, kWriteThenWrite);
    find_cycle(Anomaly::kReadBeforeEarlierWrite, kStrict | kWriteThenWrite, kWriteThenRead);
    find_cycle(Anomaly::kReadsGoBack, kAfterWrites, kReadThenRead);
    find_cycle(Anomaly::kReadAfterLaterWrite, kAfterWrites, kReadThenWrite);
    if (verdict_.anomalies.empty()) {
      find_cycle(Anomaly::kConnectionOrder, kAfterWrites, kReadThenRead | kReadThenWrite);
    }
    return std::move(verdict_);
  }

 private:
  void report(Anomaly anomaly, std::vector<std::string> example) {
    verdict_.anomalies.emplace(anomaly, std::move(example));
  }

  std::map<Key, KeyHistory> split_by_key() {
    std::map<Key, KeyHistory> keys;
    for (const Transaction& each : history_) {
      if (each.outcome == Outcome::kUnexpected) report(Anomaly::kUnexpectedReply, {describe(each)});
      if (each.outcome == Outcome::kNotExecuted) continue;
      for (const Access& access : each.accesses) {
        KeyHistory& uses = keys[access.key];
        if (access.is_write) uses.versions[each.id] = {&each, {&each}};
        if (each.outcome == Outcome::kAnswered) uses.answers.emplace_back(&each, &access);
      }
    }
    return keys;
  }

  bool add_readers(const Key& key, KeyHistory& uses) {
    for (const auto& [reader, access] : uses.answers) {
      if (access->is_write) continue;
      for (const TransactionId id : access->seen) {
        // No transaction reads a key after it has written it.
        if (id != 0 && id != reader->id && uses.versions.contains(id)) continue;
        report(Anomaly::kUnwrittenValue,
               {key.name() + " holds #" + std::to_string(id), describe(*reader)});
        return false;
      }
      Version& version = uses.versions[access->seen.empty() ? 0 : access->seen.back()];
      version.witnesses.push_back(reader);
      seen_.insert(access->seen.begin(), access->seen.end());
      if (version.writer != nullptr) graph_.add(version.writer->id, reader->id, kData);
    }
    return true;
  }

  void add_order(const Version& older, TransactionId newer, Reason reason) {
    for (const Transaction* witness : older.witnesses) graph_.add(witness->id, newer, reason);
  }

  void order_appends(const Key& key, KeyHistory& uses) {
    std::map<std::size_t, std::pair<TransactionId, const Transaction*>> elements;  // by position
    const auto place = [&](std::size_t position, TransactionId id, const Transaction* witness) {
      const auto& known = elements.try_emplace(position, id, witness).first->second;
      if (known.first == id) return true;
      report(Anomaly::kForkedKey, {key.name() + " differs at " + std::to_string(position),
                                   describe(*known.second), describe(*witness)});
      return false;
    };
    for (const auto& [witness, access] : uses.answers) {
      if (access->is_write && !place(access->length, witness->id, witness)) return;
      for (std::size_t i = 0; i < access->seen.size(); ++i) {
        if (!place(i + 1, access->seen[i], witness)) return;
      }
    }
    Version last = std::move(uses.versions[0]);
    uses.versions.erase(0);
    for (const auto& [position, element] : elements) {
      const auto next = uses.versions.extract(element.first);
      if (next.empty()) {
        return report(Anomaly::kExecutedTwice,
                      {describe(history_[element.first - 1]), describe(*element.second)});
      }
      add_order(last, element.first, kData);
      last = std::move(next.mapped());
    }
    // An append that nobody saw comes last, unless it may fill a position that nobody read.
    if (!elements.empty() && elements.rbegin()->first != elements.size()) return;
    for (const auto& [id, unseen] : uses.versions) add_order(last, id, kData);
  }

  void order_overwrites(const KeyHistory& uses) {
    for (const auto& [older_id, older] : uses.versions) {
      for (const auto& [newer_id, newer] : uses.versions) {
        if (newer_id == 0 || newer_id == older_id) continue;
        Reasons reasons = older_id == 0 ? Reasons{kData} : reasons_for_order(older, newer);
        for (; reasons != 0; reasons &= reasons - 1) {
          add_order(older, newer_id, static_cast<Reason>(1U << std::countr_zero(reasons)));
        }
      }
    }
  }

  void add_real_time() {
    const auto count = static_cast<TransactionId>(history_.size());
    for (const Transaction& each : history_) {
      if (each.id < count) graph_.add(count + each.id, count + each.id + 1, kRealTime);
      graph_.add(count + each.id, each.id, kRealTime);
      if (!each.is_complete()) continue;
      const auto next = std::ranges::upper_bound(history_, each.ended, {}, &Transaction::sent);
      if (next != history_.end()) graph_.add(each.id, count + next->id, kRealTime);
    }
  }

  void add_connections() {
    // These are the transactions whose reply had not arrived yet; real time orders the others.
    std::map<std::uint32_t, std::vector<const Transaction*>> pipelines;
    for (const Transaction& each : history_) {
      std::vector<const Transaction*>& pipeline = pipelines[each.connection];
      std::erase_if(pipeline, [&](const Transaction* other) { return other->ended < each.sent; });
      for (const Transaction* earlier : pipeline) {
        if (!earlier->is_in_order || !each.is_in_order) continue;
        graph_.add(earlier->id, each.id, connection_reason(*earlier, each));
      }
      if (each.is_complete()) pipeline.push_back(&each);
    }
  }

  /// A write that was answered with a timeout, and has taken effect, precedes what its connection
  /// has sent after it. The first of those that is complete stands for the rest.
  void add_timeouts() {
    std::map<std::uint32_t, std::vector<const Transaction*>> timed_out;
    for (const Transaction& each : history_) {
      if (!each.is_in_order) continue;
      std::vector<const Transaction*>& writes = timed_out[each.connection];
      if (each.is_complete()) {
        for (const Transaction* write : std::exchange(writes, {})) {
          graph_.add(write->id, each.id, connection_reason(*write, each));
        }
      } else if (each.outcome == Outcome::kUnknown && !each.error.empty() &&
                 seen_.contains(each.id)) {
        writes.push_back(&each);
      }
    }
  }

  void find_cycle(Anomaly anomaly, Reasons known, Reasons added) {
    constexpr std::size_t kCandidates = 32;
    const auto edges = graph_.edges_on_cycles(known, added);
    std::vector<std::string> shortest;
    for (std::size_t i = 0; i < edges.size(); i += 1 + edges.size() / kCandidates) {
      std::vector<std::string> lines;
      for (const auto& edge : graph_.shortest_cycle(edges[i], known | added)) {
        if (edge.from > history_.size()) continue;
        lines.push_back(describe(history_[edge.from - 1]));
        lines.emplace_back(edge.reason == kData       ? "  precedes, by the values of a key,"
                           : edge.reason == kRealTime ? "  precedes, in real time,"
                                                      : "  precedes, by a connection's order,");
      }
      lines.push_back("#" + std::to_string(edges[i].from));
      if (shortest.empty() || lines.size() < shortest.size()) shortest = std::move(lines);
    }
    if (!shortest.empty()) report(anomaly, std::move(shortest));
  }

  const History& history_;
  PrecedenceGraph graph_;
  std::set<TransactionId> seen_;  // the writes that some read has returned
  Verdict verdict_;
};

}  // namespace

const char* describe(Anomaly anomaly) {
  constexpr const char* kTexts[] = {
      "unexpected-reply: a reply is malformed, or is an error that no fault justifies",
      "unwritten-value: a read returned a value that was refused or never written",
      "executed-twice: a write took effect twice",
      "forked-key: two replies disagree about the writes of a key, so one was lost or moved",
      "not-serializable: no serial order that respects real time explains the replies",
      "writes-reordered: a connection's writes took effect in another order than they were sent",
      "read-before-earlier-write: a read took effect before an earlier write of its connection",
      "reads-go-back: a read saw an older state than an earlier read of its connection",
      "read-after-later-write: a read took effect after a later write of its connection",
      "connection-order: no serial order respects the order of all connections"};
  return kTexts[static_cast<int>(anomaly)];
}

Verdict verify(const History& history) { return Verifier(history).run(); }

}  // namespace annulus::chaos
