#include "dataplane/hosts/host_id.h"

#include <arpa/inet.h>

#include <algorithm>
#include <array>

#include "dataplane/hash.h"
#include "dataplane/hosts/host_table.h"

namespace annulus::dataplane {
namespace {

char to_lower_ascii(char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; }

bool is_label(std::string_view label) {
  constexpr std::size_t kLabelBytesMax = 63;
  // DNS has no underscores in host names, but the names of containers do.
  constexpr std::string_view kAllowed = "abcdefghijklmnopqrstuvwxyz0123456789-_";
  return !label.empty() && label.size() <= kLabelBytesMax && label.front() != '-' &&
         std::ranges::all_of(label, [&](char c) {
           return kAllowed.find(to_lower_ascii(c)) != std::string_view::npos;
         });
}

}  // namespace

std::uint32_t host_id_of(std::string_view text) {
  return static_cast<std::uint32_t>(hash_bytes(std::as_bytes(std::span(text))) % kHostIdLast) + 1;
}

bool is_host_name(std::string_view text) {
  if (text.size() > kHostNameBytesMax) return false;
  if (text.ends_with('.')) text.remove_suffix(1);
  for (std::size_t dot = text.find('.'); dot != std::string_view::npos; dot = text.find('.')) {
    if (!is_label(text.substr(0, dot))) return false;
    text.remove_prefix(dot + 1);
  }
  return is_label(text) && text.find_first_not_of("0123456789") != std::string_view::npos;
}

Result<std::uint32_t> parse_host(const std::string& text) {
  if (is_host_name(text)) {
    std::string name = text;
    std::ranges::transform(name, name.begin(), to_lower_ascii);
    return HostTable::instance().add_name(name);
  }
  const bool is_c_string = text.find('\0') == std::string::npos;
  if (in_addr ipv4{}; is_c_string && inet_pton(AF_INET, text.c_str(), &ipv4) == 1) {
    return ntohl(ipv4.s_addr);
  }
  if (in6_addr ipv6{}; is_c_string && inet_pton(AF_INET6, text.c_str(), &ipv6) == 1) {
    std::array<char, INET6_ADDRSTRLEN> shortest{};
    return HostTable::instance().add_name(
        inet_ntop(AF_INET6, &ipv6, shortest.data(), shortest.size()));
  }
  return Error{"'" + text + "' is neither a host name nor an IP address"};
}

std::string host_text(std::uint32_t address) {
  const NamedHost* const host = is_host_id(address) ? HostTable::instance().find(address) : nullptr;
  if (host != nullptr && !host->name().empty()) return std::string(host->name());
  std::array<char, INET_ADDRSTRLEN> text{};
  const in_addr ipv4{htonl(address)};
  return inet_ntop(AF_INET, &ipv4, text.data(), text.size());
}

std::string with_port(const std::string& host, std::uint16_t port) {
  const bool needs_brackets = host.find(':') != std::string::npos;
  return (needs_brackets ? '[' + host + ']' : host) + ':' + std::to_string(port);
}

bool is_ipv6(std::uint32_t address) {
  const NamedHost* const host = is_host_id(address) ? HostTable::instance().find(address) : nullptr;
  return host != nullptr && host->name().find(':') != std::string_view::npos;
}

bool is_loopback(std::uint32_t address) {
  if (!is_host_id(address)) return address >> 24U == 127;
  const std::string text = host_text(address);
  return text == "localhost" || text == "::1";
}

bool is_wildcard(std::uint32_t address) { return address == 0 || host_text(address) == "::"; }

}  // namespace annulus::dataplane
