#include "tools/cli/follow/source_checks.h"

#include <algorithm>
#include <sstream>

namespace annulus::tools {
namespace {

/// A Sentinel announces itself every 2 s.
constexpr std::chrono::seconds kAnnouncementWaitMax{7};
constexpr std::chrono::milliseconds kAnnouncementPoll{100};

/// A follower that began during a pause has seen no Sentinel, but they still subscribe.
Result<std::uint64_t> count_subscribed_sentinels(RedisPort& source) {
  Result<std::uint64_t> channels = source.info_number("stats", "pubsub_channels");
  if (!channels || *channels == 0) return channels;
  const Result<FlatReply> subscribers = source.call({"PUBSUB", "NUMSUB", kSentinelChannel});
  if (subscribers) return subscribers->number(1);
  return Error{subscribers.error().message +
               "; allow that command, or add --ignore-sentinels if no Sentinel watches the source"};
}

}  // namespace

Status expect_only_shard(RedisPort& source) {
  const Result<std::uint64_t> is_cluster = source.info_number("cluster", "cluster_enabled");
  if (!is_cluster) return is_cluster.error();
  if (*is_cluster == 0) return {};
  const Result<FlatReply> nodes = source.call({"CLUSTER", "NODES"});
  if (!nodes) return nodes.error();
  // A line begins with the node's id, has that of its primary, and ends with its slots.
  std::istringstream lines(nodes->values.empty() ? "" : nodes->values[0]);
  std::string own_line;
  std::string owner_id;
  for (std::string line; std::getline(lines, line);) {
    if (line.find(" myself,") != std::string::npos) own_line = line;
    if (line.ends_with(" 0-16383")) owner_id = line.substr(0, line.find(' '));
  }
  if (!owner_id.empty() && own_line.find(owner_id) != std::string::npos) return {};
  return Error{source.address() +
               ": the source is a node of a Redis Cluster, and may have only a part of the keys; "
               "import the RDB file of each primary with --merge instead"};
}

Status expect_same_history(RedisPort& source, const StreamPosition& copied,
                           const std::optional<StreamPosition>& snapshot) {
  const Result<std::string> id = source.info_text("replication", "master_replid");
  if (!id) return id.error();
  const Result<std::string> former_id = source.info_text("replication", "master_replid2");
  if (!former_id) return former_id.error();
  // The former history ends before this byte, which Redis counts from 1.
  const Result<std::uint64_t> former_end = source.info_number("replication", "second_repl_offset");
  if (!former_end) return former_end.error();
  const StreamPosition offered = snapshot.value_or(StreamPosition{*id, UINT64_MAX});
  const bool is_same = offered.replication_id == copied.replication_id;
  const bool is_successor = offered.replication_id == *id && *former_id == copied.replication_id;
  if (is_same ? offered.offset >= copied.offset : is_successor && *former_end > copied.offset) {
    return {};
  }
  return Error{source.address() +
               (is_same || is_successor
                    ? ": the source lacks the latest writes that the cluster has copied from it"
                    : ": the cluster has followed another server, or this one has restarted") +
               ". The cluster keeps its keys. Check the URL, or finish the move with --cut-over "
               "--skip-comparison, or add --replace to delete the cluster's keys and start again"};
}

Status expect_primary(RedisPort& source) {
  const Result<std::string> failover = source.info_text("replication", "master_failover_state");
  const Result<std::string> host =
      failover ? source.info_text("replication", "master_host") : failover;
  if (!host) return host.error();
  if (!failover->empty() && *failover != "no-failover") {
    return Error{source.address() +
                 ": the source is in a FAILOVER; wait for its end, and give the primary's URL"};
  }
  if (host->empty()) return {};
  const Result<std::string> port = source.info_text("replication", "master_port");
  if (!port) return port.error();
  return Error{source.address() + ": the source is a replica, and may lack writes of its primary " +
               *host + ":" + *port +
               "; give --cut-over the primary's URL, and leave the follower running"};
}

Status expect_named_by_sentinels(const SourceOptions& source, WriteWatch& watch,
                                 std::uint64_t sentinels_seen) {
  Result<RedisPort> port = log_in_to_source(source);
  if (!port) return port.error();
  const Result<std::uint64_t> start = port->info_number("replication", "master_repl_offset");
  if (!start) return start.error();
  const Result<std::uint64_t> subscribers = count_subscribed_sentinels(*port);
  if (!subscribers) return subscribers.error();
  const std::string numeric_address =
      port->disconnect()->numeric_host() + ":" + std::to_string(source.server.port);
  const std::string address = source.server.address();
  const auto deadline = std::chrono::steady_clock::now() + kAnnouncementWaitMax;
  for (;;) {
    std::uint64_t confirmed = 0;
    for (const auto& [sentinel, announcement] : watch.sentinels()) {
      if (announcement.primary != address && announcement.primary != numeric_address) {
        return Error{address + ": the Sentinel " + rdb::quoted_name(sentinel) + " names " +
                     rdb::quoted_name(announcement.primary) +
                     " as the primary; follow that server and cut over from it, or add "
                     "--ignore-sentinels if it is the source under another address"};
      }
      if (announcement.offset >= *start) ++confirmed;
    }
    const auto known =
        std::max<std::uint64_t>({sentinels_seen, *subscribers, watch.sentinels().size()});
    if (known == 0 || confirmed > known / 2) return {};
    if (std::chrono::steady_clock::now() > deadline) {
      return Error{address + ": only " + std::to_string(confirmed) + " of " +
                   std::to_string(known) +
                   " Sentinels confirm that the source is still the primary; end any CLIENT PAUSE, "
                   "which makes them promote a replica, and ask them for the primary. If you have "
                   "stopped or replaced them, add --ignore-sentinels"};
    }
    if (const Result<bool> read = watch.read_more(kAnnouncementPoll); !read) return read.error();
  }
}

}  // namespace annulus::tools
