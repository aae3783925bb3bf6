#include "node/config/sentinel_keys.h"

#include "dataplane/hosts/host_id.h"

namespace annulus::tools {

void read_sentinel_policy(TomlReader& reader, ClusterConfig& cluster) {
  reader.boolean("sentinel_spread", cluster.sentinel_spread);
  reader.boolean("sentinel_replica_role", cluster.sentinel_replica_role);
  if (cluster.sentinel_spread && cluster.sentinel_replica_role) {
    reader.note("sentinel_replica_role",
                "'sentinel_replica_role' needs a single master, and 'sentinel_spread' makes every "
                "proxy one; remove one of them");
  }
}

void read_sentinel_keys(TomlReader& reader, NodeConfig& proxy) {
  SentinelConfig& out = proxy.sentinel;
  reader.endpoint("sentinel_listen", out.listen);
  reader.text("sentinel_password_file", out.password_file);
  reader.text("announce_host", out.announce_host);
  if (!reader.has("sentinel_listen")) {
    for (const char* key : {"sentinel_password_file", "announce_host"}) {
      if (!reader.has(key)) continue;
      reader.note(key, "'" + std::string(key) +
                           "' has no meaning without 'sentinel_listen'; add that, or remove it");
    }
    return;
  }
  if (out.listen.port != 0 && out.listen.port == proxy.listen.port) {
    reader.note("sentinel_listen",
                "'sentinel_listen' has the same port as 'listen'; choose another, such as 26379");
  }
  // An unset variable in a template must not turn the protection off.
  if (reader.has("sentinel_password_file") && out.password_file.empty()) {
    reader.note("sentinel_password_file",
                "'sentinel_password_file' names no file; name one, or remove the key");
  }
  if (reader.has("announce_host") && !dataplane::parse_host(out.announce_host)) {
    reader.note(
        "announce_host",
        "'announce_host' must be a host name or an IP address without a port or brackets, such as "
        "\"server1.example.com\"");
  }
  // Clients are told one host for both ports.
  const bool covers_listen = out.listen.address == 0 ? !dataplane::is_ipv6(proxy.listen.address)
                                                     : dataplane::is_wildcard(out.listen.address);
  const bool is_announceable = !dataplane::is_wildcard(proxy.listen.address) &&
                               (covers_listen || out.listen.address == proxy.listen.address);
  if (!is_announceable) {
    reader.require("announce_host", "\"server1.example.com\" (where clients reach both ports)");
  }
}

}  // namespace annulus::tools
