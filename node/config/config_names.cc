#include "node/config/config_names.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <toml++/toml.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <map>
#include <sstream>

#include "dataplane/udp/udp_socket.h"
#include "node/config.h"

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

}  // namespace

Result<std::size_t> write_default_names(const std::string& path) {
  std::stringstream contents;
  contents << std::ifstream(path).rdbuf();
  const std::string text = contents.str();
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

}  // namespace annulus::tools
