#include "proxy/protocol/users/password.h"

#include <fcntl.h>
#include <iconv.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <optional>
#include <string_view>

#include "dataplane/quoting.h"
#include "dataplane/udp/udp_socket.h"

namespace annulus::proxy {
namespace {

constexpr std::size_t kPasswordBytesMax = 512;
/// Enough for the longest password in UTF-16, with a byte order mark and many line endings.
constexpr std::size_t kSavedBytesMax = 4'096;

/// `text` begins with a byte order mark, which is removed. Fails if it is not valid UTF-16.
std::optional<std::string> utf8_of_utf16(std::string text) {
  const iconv_t converter = iconv_open("UTF-8", "UTF-16");
  if (reinterpret_cast<std::intptr_t>(converter) == -1) return std::nullopt;
  std::string converted(2 * text.size(), '\0');
  char* in = text.data();
  char* out = converted.data();
  std::size_t in_left = text.size();
  std::size_t out_left = converted.size();
  iconv(converter, &in, &in_left, &out, &out_left);
  iconv_close(converter);
  if (in_left != 0) return std::nullopt;
  converted.resize(converted.size() - out_left);
  return converted;
}

/// Removes the line endings and blank lines around the text, but not the spaces of its own lines.
std::string without_blank_lines(std::string text) {
  constexpr const char* kLineEnds = "\r\n";
  const std::size_t last = text.find_last_not_of(" \t\r\n");
  text.erase(std::min(text.find_first_of(kLineEnds, last + 1), text.size()));
  const std::size_t before = text.find_last_of(kLineEnds, text.find_first_not_of(" \t\r\n"));
  return text.substr(before + 1);  // npos + 1 is 0
}

/// `source` names the file or variable in errors, which never quote the password.
Result<std::string> parse_password(std::string text, const std::string& source) {
  constexpr std::string_view kUtf8Mark = "\xef\xbb\xbf";
  const Error too_long{source + ": the password is too long; the limit is " +
                       std::to_string(kPasswordBytesMax) + " bytes"};
  if (text.size() > kSavedBytesMax) return too_long;
  if (text.starts_with("\xff\xfe") || text.starts_with("\xfe\xff")) {
    std::optional<std::string> converted = utf8_of_utf16(std::move(text));
    if (!converted) return Error{source + ": is incomplete or invalid UTF-16; save it as UTF-8"};
    text = std::move(*converted);
  }
  if (text.starts_with(kUtf8Mark)) text.erase(0, kUtf8Mark.size());
  text = without_blank_lines(text);
  if (text.empty()) return Error{source + ": is empty; its only line must be the password"};
  if (text.size() > kPasswordBytesMax) return too_long;
  if (text.find_first_of("\r\n") != std::string::npos) {
    return Error{source + ": has several lines; its only line must be the password"};
  }
  const auto control = [](char c) { return static_cast<unsigned char>(c) < ' ' || c == 0x7f; };
  if (std::any_of(text.begin(), text.end(), control)) {
    return Error{source +
                 ": has a control character, or is UTF-16 without a byte order mark; save the "
                 "password as one line of UTF-8"};
  }
  return text;
}

}  // namespace

void warn_of_spaces(const std::string& password, const std::string& source) {
  if (!password.starts_with(' ') && !password.ends_with(' ')) return;
  std::fprintf(
      stderr,
      "warning: %s: the password begins or ends with a space, which clients must send too\n",
      source.c_str());
}

Result<std::string> password_of_environment() {
  const char* const password = std::getenv("ANNULUS_PASSWORD");
  if (password == nullptr || *password == '\0') return std::string();
  Result<std::string> parsed = parse_password(password, "$ANNULUS_PASSWORD");
  if (parsed) warn_of_spaces(*parsed, "$ANNULUS_PASSWORD");
  return parsed;
}

Result<std::string> password_of_file(const std::string& path) {
  Result<std::string> password = password_of_file_quietly(path);
  if (password) warn_of_spaces(*password, path);
  return password;
}

Result<std::string> password_of_file_quietly(const std::string& path) {
  // O_NONBLOCK keeps this from waiting for the writer of a pipe.
  const dataplane::Descriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  if (file.get() < 0) {
    return Error{path + ": the password cannot be read (" + std::strerror(errno) +
                 "); the file must exist, and belong to the user that runs the proxy"};
  }
  struct stat what {};
  if (fstat(file.get(), &what) != 0 || !S_ISREG(what.st_mode)) {
    return Error{path + ": is not a regular file; name one whose only line is the password"};
  }
  if ((what.st_mode & S_IRWXO) != 0) {
    return Error{path + ": holds a password, but every user of this machine can access it; run: " +
                 "chmod o= " + shell_path(path)};
  }
  std::array<char, kSavedBytesMax + 1> bytes;
  const ssize_t got = read(file.get(), bytes.data(), bytes.size());
  if (got < 0) return Error{path + ": cannot be read (" + std::strerror(errno) + ")"};
  return parse_password({bytes.data(), static_cast<std::size_t>(got)}, path);
}

Result<std::string> read_password(const std::string& path) {
  return path.empty() ? password_of_environment() : password_of_file(path);
}

}  // namespace annulus::proxy
