// The replies with which a Sentinel describes the proxies: SENTINEL, ROLE and INFO. One proxy is
// presented as the master, and the others as its replicas.
#pragma once

#include <string_view>

#include "proxy/commands/command_table.h"
#include "proxy/resp/resp_writer.h"
#include "proxy/sentinel/proxy_directory.h"

namespace annulus::proxy {

class SentinelQueries {
 public:
  /// Both outlive it.
  SentinelQueries(const ProxyDirectory& directory, std::string_view master_name)
      : directory_(directory), master_name_(master_name) {}

  /// Answers the command SENTINEL.
  void answer(redis::Arguments arguments, RespWriter& writer) const;
  void write_role(RespWriter& writer) const;
  void write_info(RespWriter& writer) const;

 private:
  using Entry = ProxyDirectory::Entry;

  const Entry& shown_master() const;
  void write_address(RespWriter& writer) const;
  void write_master(RespWriter& writer) const;
  void write_replicas(RespWriter& writer) const;
  void write_sentinels(RespWriter& writer) const;

  const ProxyDirectory& directory_;
  const std::string_view master_name_;
};

}  // namespace annulus::proxy
