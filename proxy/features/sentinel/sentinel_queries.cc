#include "proxy/features/sentinel/sentinel_queries.h"

#include <algorithm>
#include <array>
#include <cstdio>
#include <string>
#include <utility>
#include <vector>

#include "dataplane/hosts/host_id.h"
#include "proxy/protocol/commands/command_errors.h"
#include "services/redis/version.h"

namespace annulus::proxy {
namespace {

using SentinelFields = std::vector<std::pair<std::string_view, std::string>>;

struct SentinelSubcommand {
  std::string_view name;
  bool names_master;
  std::string_view summary;
};
constexpr std::array<SentinelSubcommand, 10> kSentinelSubcommands = {{
    {"get-master-addr-by-name", true, "Return the address of the proxy that clients should use"},
    {"master", true, "Describe that proxy"},
    {"masters", false, "Describe that proxy, in a list"},
    {"replicas", true, "Describe the other proxies"},
    {"slaves", true, "Describe the other proxies"},
    {"sentinels", true, "Describe the Sentinel ports of the other proxies"},
    {"ckquorum", true, "Check that a majority of the proxies is ready"},
    {"failover", true, "Make the next proxy the master"},
    {"myid", false, "Return the id of this Sentinel"},
    {"help", false, "List the subcommands of SENTINEL"},
}};

/// Redis's ids have 40 hexadecimal digits.
std::string sentinel_id(const AnnouncedProxy& proxy) {
  std::array<char, 41> text{};
  (void)std::snprintf(text.data(), text.size(), "%040x", consensus::raw(proxy.member.id));
  return text.data();
}

SentinelFields common_fields(const AnnouncedProxy& proxy, std::string name, std::uint16_t port,
                             std::string flags) {
  return {{"name", std::move(name)},
          {"ip", proxy.host},
          {"port", std::to_string(port)},
          {"runid", sentinel_id(proxy)},
          {"flags", std::move(flags)}};
}

void write_fields(const SentinelFields& fields, RespWriter& writer) {
  writer.map(fields.size());
  for (const auto& [name, value] : fields) {
    writer.bulk(name);
    writer.bulk(value);
  }
}

void write_sentinel_help(RespWriter& writer) {
  writer.array(1 + 2 * kSentinelSubcommands.size());
  writer.simple("SENTINEL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
  for (const SentinelSubcommand& each : kSentinelSubcommands) {
    writer.simple(upper_case(each.name) + (each.names_master ? " <master-name>" : ""));
    writer.simple("    " + std::string(each.summary));
  }
}

}  // namespace

void SentinelQueries::answer(redis::Arguments arguments, RespWriter& writer) {
  if (arguments.size() == 1) return writer.error(arity_error("sentinel"));
  const auto* const found = std::ranges::find_if(kSentinelSubcommands, [&](const auto& each) {
    return equals_ignoring_case(each.name, arguments[1]);
  });
  if (found == kSentinelSubcommands.end()) {
    return writer.error(unknown_subcommand_error("sentinel", arguments[1]));
  }
  const std::string_view name = found->name;
  if (arguments.size() != (found->names_master ? 3 : 2)) {
    return writer.error(arity_error("sentinel|" + std::string(name)));
  }
  const bool is_unknown = found->names_master && arguments[2] != options_.master_name;
  if (name == "get-master-addr-by-name") {
    return is_unknown ? writer.null_array() : write_address(writer);
  }
  if (is_unknown) return writer.error("ERR No such master with that name");
  if (name == "failover") return fail_over(writer);
  if (name == "ckquorum") return check_quorum(writer);
  if (name == "masters") writer.array(1);
  if (name == "masters" || name == "master") return write_master(writer);
  if (name == "sentinels") return write_sentinels(writer);
  if (name == "myid") return writer.bulk(sentinel_id(directory_.self().proxy));
  name == "help" ? write_sentinel_help(writer) : write_replicas(writer);
}

void SentinelQueries::fail_over(RespWriter& writer) {
  if (options_.spreads_clients) {
    return writer.error(
        "ERR with sentinel_spread each Sentinel names its own proxy; stop a proxy to move its "
        "clients");
  }
  directory_.fail_over() ? writer.ok() : writer.error("NOGOODSLAVE No suitable replica to promote");
}

void SentinelQueries::check_quorum(RespWriter& writer) const {
  const auto usable = std::ranges::count_if(directory_.all(), &Entry::is_up);
  const std::string count = std::to_string(usable) + " usable Sentinels. ";
  if (2 * usable > std::ssize(directory_.all())) {
    return writer.simple("OK " + count + "Quorum and failover authorization can be reached");
  }
  writer.error("NOQUORUM " + count +
               "No majority of the proxies is ready; see 'annulus cluster status'");
}

/// Most clients ask the next Sentinel after a null, whereas some give up after an error.
void SentinelQueries::write_address(RespWriter& writer) const {
  const Entry* const master = directory_.master();
  if (master == nullptr) return writer.null_array();
  writer.array(2);
  writer.bulk(master->proxy.host);
  writer.bulk(std::to_string(master->proxy.redis_port));
}

void SentinelQueries::write_master(RespWriter& writer) const {
  const Entry& master = directory_.shown_master();
  const std::string others = std::to_string(directory_.all().size() - 1);
  SentinelFields fields =
      common_fields(master.proxy, options_.master_name, master.proxy.redis_port,
                    directory_.master() != nullptr ? "master" : "s_down,o_down,master");
  fields.insert(fields.end(), {{"role-reported", "master"},
                               {"config-epoch", std::to_string(directory_.epoch())},
                               {"num-slaves", others},
                               {"num-other-sentinels", others},
                               {"quorum", "1"}});
  write_fields(fields, writer);
}

void SentinelQueries::write_replicas(RespWriter& writer) const {
  const Entry& master = directory_.shown_master();
  writer.array(directory_.all().size() - 1);
  for (const Entry& entry : directory_.all()) {
    if (&entry == &master) continue;
    SentinelFields fields =
        common_fields(entry.proxy, dataplane::with_port(entry.proxy.host, entry.proxy.redis_port),
                      entry.proxy.redis_port, entry.is_up ? "slave" : "s_down,slave");
    fields.insert(fields.end(), {{"master-link-status", entry.is_up ? "ok" : "err"},
                                 {"master-host", master.proxy.host},
                                 {"master-port", std::to_string(master.proxy.redis_port)}});
    write_fields(fields, writer);
  }
}

void SentinelQueries::write_sentinels(RespWriter& writer) const {
  writer.array(directory_.all().size() - 1);
  for (const Entry& entry : directory_.all()) {
    if (&entry == &directory_.self()) continue;
    write_fields(common_fields(entry.proxy, sentinel_id(entry.proxy), entry.proxy.sentinel_port,
                               entry.is_up ? "sentinel" : "s_down,sentinel"),
                 writer);
  }
}

void SentinelQueries::write_role(RespWriter& writer) const {
  writer.array(2);
  writer.bulk("sentinel");
  writer.array(1);
  writer.bulk(options_.master_name);
}

void SentinelQueries::write_info(RespWriter& writer) const {
  const Entry& master = directory_.shown_master();
  const std::size_t proxies = directory_.all().size();
  writer.verbatim(
      "# Server\r\nredis_version:" + std::string(redis::kRedisVersion.text) +
      "\r\nredis_mode:sentinel\r\n\r\n# Sentinel\r\nsentinel_masters:1\r\n"
      "master0:name=" +
      options_.master_name + ",status=" + (directory_.master() != nullptr ? "ok" : "odown") +
      ",address=" + master.proxy.redis_address(':') + ",slaves=" + std::to_string(proxies - 1) +
      ",sentinels=" + std::to_string(proxies) + "\r\n");
}

}  // namespace annulus::proxy
