// The replies with which a Sentinel describes the proxies: SENTINEL, ROLE and INFO. One proxy is
// presented as the master, and the others as its replicas.
#pragma once

#include <string_view>

#include "proxy/features/sentinel/proxy_directory.h"
#include "proxy/protocol/commands/command_table.h"
#include "proxy/protocol/resp/resp_writer.h"

namespace annulus::proxy {

class SentinelQueries {
 public:
  /// Both outlive it.
  SentinelQueries(const SentinelOptions& options, ProxyDirectory& directory)
      : options_(options), directory_(directory) {}

  /// Answers the command SENTINEL.
  void answer(redis::Arguments arguments, RespWriter& writer);
  void write_role(RespWriter& writer) const;
  void write_info(RespWriter& writer) const;

 private:
  using Entry = ProxyDirectory::Entry;

  void fail_over(RespWriter& writer);
  void check_quorum(RespWriter& writer) const;
  void write_address(RespWriter& writer) const;
  void write_master(RespWriter& writer) const;
  void write_replicas(RespWriter& writer) const;
  void write_sentinels(RespWriter& writer) const;

  const SentinelOptions& options_;
  ProxyDirectory& directory_;
};

}  // namespace annulus::proxy
