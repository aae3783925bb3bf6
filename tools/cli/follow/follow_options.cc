#include "tools/cli/follow/follow_options.h"

#include <charconv>
#include <cstdlib>
#include <optional>

#include "proxy/protocol/users/password.h"

namespace annulus::tools {
namespace {

/// The source's writes wait on disk while a frozen proxy is silent for this long.
constexpr std::chrono::seconds kProxySilenceMax{15};

/// Reads HOST, HOST:PORT, [IPV6] or [IPV6]:PORT. Returns false if it is none of these.
bool parse_host_and_port(std::string_view text, ServerOptions& server) {
  constexpr std::string_view kHostCharacters =
      "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_:";
  const bool has_brackets = text.starts_with('[');
  const std::size_t end = text.find(has_brackets ? ']' : ':');
  if (has_brackets && end == std::string_view::npos) return false;
  server.host = has_brackets ? text.substr(1, end - 1) : text.substr(0, end);
  text.remove_prefix(server.host.size() + (has_brackets ? 2 : 0));
  if (server.host.empty() || server.host.find_first_not_of(kHostCharacters) != std::string::npos) {
    return false;
  }
  if (text.empty()) return true;
  const auto read = std::from_chars(text.begin() + 1, text.end(), server.port);
  return text[0] == ':' && read.ec == std::errc{} && read.ptr == text.end() && server.port != 0;
}

std::optional<std::string> percent_decoded(std::string_view text) {
  std::string decoded;
  for (std::size_t i = 0; i < text.size(); ++i) {
    auto byte = static_cast<std::uint8_t>(text[i]);
    if (byte == '%') {
      const std::string_view digits = text.substr(i + 1, 2);
      if (digits.size() != 2 ||
          std::from_chars(digits.begin(), digits.end(), byte, 16).ptr != digits.end()) {
        return std::nullopt;
      }
      i += 2;
    }
    decoded += static_cast<char>(byte);
  }
  return decoded;
}

Status parse_source_url(std::string_view url, SourceOptions& source) {
  const Error malformed{
      "the URL must be redis://[USER[:PASSWORD]@]HOST[:PORT], or rediss:// for TLS; "
      "write special characters as %XX, and name no database, because all are copied"};
  source.server.tls.is_enabled = url.starts_with("rediss://");
  if (!source.server.tls.is_enabled && !url.starts_with("redis://")) return malformed;
  url.remove_prefix(url.find("//") + 2);
  if (const std::size_t at = url.rfind('@'); at != std::string_view::npos) {
    const std::string_view login = url.substr(0, at);
    const std::size_t colon = login.find(':');
    const auto user = percent_decoded(login.substr(0, colon));
    const auto password =
        percent_decoded(colon == std::string_view::npos ? "" : login.substr(colon + 1));
    if (!user || !password) return malformed;
    source.user = *user;
    source.password = *password;
    url.remove_prefix(at + 1);
  }
  if (url.ends_with("/0")) url.remove_suffix(1);
  if (url.ends_with('/')) url.remove_suffix(1);
  return parse_host_and_port(url, source.server) ? Status() : malformed;
}

}  // namespace

Result<SourceOptions> SourceOptions::from(const FollowArguments& arguments,
                                          const std::string& option) {
  SourceOptions source;
  const TlsClientOptions& tls = source.server.tls = arguments.tls;
  source.server.names = {.host = "the URL",
                         .address = "the URL of " + option,
                         .without_tls = "use redis://",
                         .tls_prefix = "--source-"};
  if (Status parsed = parse_source_url(arguments.url, source); !parsed) {
    return Error{option + ": " + parsed.error().message};
  }
  if (!tls.is_enabled && !(tls.ca_file + tls.certificate_file + tls.server_name).empty()) {
    return Error{option +
                 ": the options for the source's TLS need a URL that begins with rediss://"};
  }
  if (!arguments.password_file.empty()) {
    const Result<std::string> password = proxy::password_of_file(arguments.password_file);
    if (!password) return password.error();
    source.password = *password;
  }
  const char* const variable = std::getenv("ANNULUS_SOURCE_PASSWORD");
  if (source.password.empty() && variable != nullptr) source.password = variable;
  return source;
}

Result<FollowOptions> FollowOptions::from(const FollowArguments& arguments,
                                          const ImportOptions& import) {
  Result<SourceOptions> source = SourceOptions::from(arguments, "--follow");
  if (!source) return source.error();
  FollowOptions options{.source = std::move(*source),
                        .spool_directory = arguments.spool_directory,
                        .replaces = import.replaces,
                        .ignores_sentinels = arguments.ignores_sentinels,
                        .skips_comparison = arguments.skips_comparison};
  // A wrong directory is found before the source is asked for a snapshot.
  if (!options.skips_comparison) {
    if (const Result<RdbFile> file = options.create_spool_file(); !file) return file.error();
  }
  RedisPortOptions proxy = import.port;
  proxy.server.silence_max = kProxySilenceMax;
  if (arguments.proxies.empty()) options.proxies.push_back(proxy);
  proxy.server.names.host = proxy.server.names.address = "--proxies";
  for (const std::string& address : arguments.proxies) {
    options.proxies.push_back(proxy);
    if (!parse_host_and_port(address, options.proxies.back().server)) {
      return Error{"--proxies: '" + address + "' is not HOST:PORT"};
    }
  }
  return options;
}

Result<RdbFile> FollowOptions::create_spool_file() const {
  Result<RdbFile> file = RdbFile::create_unnamed(spool_directory);
  if (!file) return with_spool_advice(file.error());
  return file;
}

Error with_spool_advice(const Error& error) {
  return Error{error.message + "; choose another place with --spool-dir"};
}

}  // namespace annulus::tools
