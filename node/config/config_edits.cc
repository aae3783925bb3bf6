#include "node/config/config_edits.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <toml++/toml.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <iomanip>
#include <map>
#include <set>
#include <sstream>

#include "dataplane/udp/udp_socket.h"
#include "node/config.h"
#include "node/config/config_warnings.h"
#include "node/config/short_servers.h"
#include "node/config/toml_limits.h"

namespace annulus::tools {
namespace {

/// The default names of unnamed tables, by the line of the table's header. `text` is valid.
std::map<std::size_t, std::string> default_names(const std::string& text) {
  constexpr std::pair<const char*, const char*> kKinds[] = {{"acceptors", "acceptor"},
                                                            {"replicas", "replica"},
                                                            {"proxies", "proxy"},
                                                            {"servers", "server"}};
  const toml::table root = toml::parse(text);
  std::map<std::size_t, std::string> names;
  for (const auto& [key, kind] : kKinds) {
    const toml::array* const tables = root[key].as_array();
    for (std::size_t i = 0; tables != nullptr && i < tables->size(); ++i) {
      const toml::table& table = *(*tables)[i].as_table();
      if (!table.contains("name")) names[table.source().begin.line] = kind + std::to_string(i + 1);
    }
  }
  return names;
}

std::string with_names(const std::string& text, const std::map<std::size_t, std::string>& names) {
  std::istringstream lines(text);
  std::string named;
  std::size_t number = 0;
  for (std::string line; std::getline(lines, line);) {
    named += line + "\n";
    const auto name = names.find(++number);
    if (name == names.end()) continue;
    named += "name = \"" + name->second + (line.ends_with('\r') ? "\"\r\n" : "\"\n");
  }
  return named;
}

/// Replaces the file in one step, since a node may be reading it. Keeps its owner and mode.
Status replace_contents(const std::string& path, const std::string& text) {
  std::error_code failure;
  const std::string target = std::filesystem::canonical(path, failure);
  const std::string partial = target + ".new";
  struct stat old {};
  if (stat(target.c_str(), &old) != 0 || access(target.c_str(), W_OK) != 0) {
    return Error{std::strerror(errno)};
  }
  const dataplane::Descriptor file(
      open(partial.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (file.get() < 0) return Error{partial + ": " + std::strerror(errno)};
  errno = ENOSPC;  // for a short write, which sets none
  if (write(file.get(), text.data(), text.size()) == static_cast<ssize_t>(text.size()) &&
      fchown(file.get(), old.st_uid, old.st_gid) == 0 &&
      fchmod(file.get(), old.st_mode & ACCESSPERMS) == 0 && fsync(file.get()) == 0 &&
      std::rename(partial.c_str(), target.c_str()) == 0) {
    return {};
  }
  Error error{std::strerror(errno)};
  unlink(partial.c_str());
  return error;
}

std::string contents_of_file(const std::string& path) {
  std::stringstream contents;
  contents << std::ifstream(path).rdbuf();
  return contents.str();
}

Result<toml::table> parse_tables(const std::string& text) {
  if (Status within = check_toml_limits(text, "the configuration"); !within) return within.error();
  try {
    return toml::parse(text);
  } catch (const toml::parse_error& error) {
    return Error{"the configuration is not valid TOML: " + std::string(error.description())};
  }
}

/// Returns the port after those of the servers that have `host` as their `host_key`, or 0 if none
/// of them has such a port.
std::uint32_t port_after_others(const toml::table& root, const char* host_key,
                                const std::string& host, const ServerPortKey& ports) {
  const std::uint32_t common = root["server_defaults"][ports.key].value_or(ports.default_port);
  std::uint32_t next = 0;
  for (std::size_t i = 0; root["servers"][i]; ++i) {
    const auto server = root["servers"][i];
    const std::string other = server[host_key].value_or(server["host"].value_or(std::string()));
    const std::uint32_t port = server[ports.key].value_or(common);
    if (port != 0 && is_same_word(other, host)) next = std::max(next, port + ports.count);
  }
  return next;
}

/// Whether the file has Sentinel ports, and the server lacks one only for want of a `client_host`.
bool would_lack_sentinel(const toml::table& root, const NewServer& server) {
  const auto defaults = root["server_defaults"];
  const std::string transport = root["cluster"]["transport"].value_or(std::string());
  return is_same_word(transport, "dpdk") && server.client_host.empty() &&
         root["servers"][0]["client_host"] && !defaults[kSentinelPort.key] &&
         !defaults["announce_host"];
}

using LineNumbers = std::set<std::uint32_t>;

void add_lines(const toml::node& first, const toml::node& last, LineNumbers& lines) {
  for (std::uint32_t line = first.source().begin.line; line <= last.source().end.line; ++line) {
    lines.insert(line);
  }
}

std::string without_lines(const std::string& text, const LineNumbers& deleted) {
  std::istringstream lines(text);
  std::string shorter;
  std::uint32_t number = 1;
  for (std::string line; std::getline(lines, line); ++number) {
    if (!deleted.contains(number)) shorter += line + "\n";
  }
  return shorter;
}

}  // namespace

Result<std::size_t> write_default_names(const std::string& path) {
  const std::string text = contents_of_file(path);
  const Result<Config> before = parse_config(text, path, ServiceNames::kAny);
  if (!before) return Error{"it cannot be read again"};
  const std::map<std::size_t, std::string> names = default_names(text);
  if (names.empty()) return std::size_t{0};
  const std::string named = with_names(text, names);
  const Result<Config> after = parse_config(named, path, ServiceNames::kAny);
  if (!after || to_toml(*after) != to_toml(*before)) return Error{"it has inline tables"};
  if (Status replaced = replace_contents(path, named); !replaced) return replaced.error();
  return names.size();
}

Result<std::vector<NewServer>> parse_new_servers(const std::vector<std::string>& words,
                                                 const std::vector<std::string>& client_hosts,
                                                 const std::vector<std::string>& devices) {
  if (devices.size() > 1 && devices.size() != words.size()) {
    return Error{"give --device once for all servers, or once for each of them"};
  }
  if (!client_hosts.empty() && client_hosts.size() != words.size()) {
    return Error{"--client-hosts needs one host for each server, separated by commas"};
  }
  std::vector<NewServer> servers;
  for (std::size_t i = 0; i < words.size(); ++i) {
    NewServer server{.host = words[i]};
    if (const std::size_t equals = words[i].find('='); equals != std::string::npos) {
      server = {words[i].substr(0, equals), words[i].substr(equals + 1)};
      if (server.name.empty()) return Error{"'' is not a server name; write HOST or NAME=HOST"};
    }
    if (!client_hosts.empty()) server.client_host = client_hosts[i];
    if (!devices.empty()) server.device = devices[i % devices.size()];
    servers.push_back(server);
  }
  return servers;
}

bool is_loopback_host(const std::string& host) {
  return host.starts_with("127.") || is_same_word(host, "localhost");
}

std::string toml_string(const std::string& text) {
  std::ostringstream out;
  out << std::quoted(text);
  return out.str();
}

Result<std::string> with_server_table(const std::string& text, const NewServer& server) {
  if (Status valid = check_server_host(server.host); !valid) return valid.error();
  const Result<toml::table> root = parse_tables(text);
  if (!root) return root.error();
  const std::uint32_t port = port_after_others(*root, "host", server.host, kNodePorts);
  if (port != 0 && !is_loopback_host(server.host)) {
    return Error{"two servers would have the host '" + server.host +
                 "', and would fail together; give each its own machine. A server that has lost "
                 "its disk only needs to be started again"};
  }
  const std::string first = (*root)["servers"][0]["host"].value_or(server.host);
  if (is_loopback_host(first) != is_loopback_host(server.host)) {
    return Error{
        "servers at '" + first + "' and '" + server.host +
        "' could not reach each other; use the loopback interface for all servers or for none"};
  }
  if (would_lack_sentinel(*root, server)) {
    return Error{server.name +
                 " would have no Sentinel port, because clients cannot connect to a DPDK port; say "
                 "where they reach it, with --client-host, or --client-hosts for several servers"};
  }
  std::ostringstream out;
  out << text << (text.ends_with('\n') ? "" : "\n")
      << "[[servers]]\nname = " << toml_string(server.name)
      << "\nhost = " << toml_string(server.host) << "\n";
  if (!server.client_host.empty())
    out << "client_host = " << toml_string(server.client_host) << "\n";
  if (!server.device.empty()) out << "device = " << toml_string(server.device) << "\n";
  if (port != 0) out << kNodePorts.key << " = " << port << "\n";
  const std::string& client_host = server.client_host.empty() ? server.host : server.client_host;
  for (const ServerPortKey& ports : {kRedisPort, kSentinelPort}) {
    const std::uint32_t next = port_after_others(*root, "client_host", client_host, ports);
    if (next != 0) out << ports.key << " = " << next << "\n";
  }
  if (!server.has_acceptor) out << "acceptor = false\n";
  if (server.founding_group != 1) out << "founding_group = " << server.founding_group << "\n";
  if (server.joins) out << "joins = true\n";
  return out.str();
}

Result<std::string> text_with_servers(const std::string& path,
                                      const std::vector<NewServer>& servers) {
  std::string text = contents_of_file(path);
  const Result<Config> before = parse_config(text, path, ServiceNames::kAny);
  if (!before) return before.error();
  const std::string unchanged = path + " is unchanged, because ";
  for (const NewServer& server : servers) {
    const Result<std::string> longer = with_server_table(text, server);
    if (!longer) return longer.error();
    text = *longer;
    const Result<Config> after = parse_config(text, path, ServiceNames::kAny);
    if (!after) return Error{unchanged + "the new table would be wrong:\n" + after.error().message};
    if (weaker_proxies(after->cluster).size() <= weaker_proxies(before->cluster).size()) continue;
    return Error{unchanged + server.name +
                 " would lack the password or the TLS of another server. Write its table yourself, "
                 "with those keys" +
                 (server.has_acceptor ? " and joins = true, and leave out --host"
                                      : ", acceptor = false and joins = true")};
  }
  return text;
}

Status append_server_tables(const std::string& path, const std::vector<NewServer>& servers) {
  const Result<std::string> longer = text_with_servers(path, servers);
  if (!longer) return longer.error();
  const Status replaced = replace_contents(path, *longer);
  if (replaced) return {};
  return Error{path + " is unchanged, because it cannot be written (" + replaced.error().message +
               "); run this as its owner, or with a copy of its folder"};
}

Status append_server_table(const std::string& path, const NewServer& server) {
  return append_server_tables(path, {server});
}

Status delete_server_table(const std::string& path, const std::string& name) {
  const std::string text = contents_of_file(path);
  const Result<toml::table> root = parse_tables(text);
  if (!root) return root.error();
  LineNumbers deleted;
  LineNumbers partitions;
  for (std::size_t i = 0; (*root)["servers"][i].is_table(); ++i) {
    const toml::table& table = *(*root)["servers"][i].as_table();
    if (table.is_inline()) return Error{"it has inline tables"};
    if (const toml::node* const list = table.get("partitions")) add_lines(*list, *list, partitions);
    if (table["name"].value_or(std::string()) != name) continue;
    for (const auto& entry : table) add_lines(table, entry.second, deleted);
  }
  if (!parse_config(without_lines(text, deleted), path, ServiceNames::kAny))
    deleted.merge(partitions);
  const std::string shorter = without_lines(text, deleted);
  const Result<Config> after = parse_config(shorter, path, ServiceNames::kAny);
  if (!after) return after.error();
  return replace_contents(path, shorter);
}

}  // namespace annulus::tools
