#include "proxy/password.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <cstring>

namespace annulus::proxy {
namespace {

constexpr std::size_t kPasswordBytesMax = 512;

/// The first bytes of a file whose permissions were found to be right.
Result<std::string> read_private(const std::string& path, int descriptor) {
  struct stat what {};
  if (fstat(descriptor, &what) != 0 || !S_ISREG(what.st_mode)) {
    return Error{path + ": is no file; name one whose only line is the password"};
  }
  if ((what.st_mode & S_IRWXO) != 0) {
    return Error{path +
                 ": holds a password, and everybody on this machine may use the file; run: "
                 "chmod o= '" +
                 path + "'"};
  }
  std::array<char, kPasswordBytesMax + 2> bytes;
  const ssize_t got = read(descriptor, bytes.data(), bytes.size());
  if (got < 0) return Error{path + ": cannot be read (" + std::strerror(errno) + ")"};
  return std::string(bytes.data(), static_cast<std::size_t>(got));
}

}  // namespace

std::string password_of_environment() {
  const char* const password = std::getenv("ANNULUS_PASSWORD");
  return password == nullptr ? "" : password;
}

Result<std::string> password_of_file(const std::string& path) {
  // Not to wait for whoever writes into a pipe.
  const int descriptor = open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (descriptor < 0) {
    return Error{path + ": the password cannot be read (" + std::strerror(errno) +
                 "); the file must exist, and belong to the user that runs the proxy"};
  }
  Result<std::string> read = read_private(path, descriptor);
  close(descriptor);
  if (!read) return read;
  std::string password = std::move(read).value();
  if (password.ends_with('\n')) password.pop_back();
  if (password.empty()) {
    return Error{path + ": is empty; its only line must be the password"};
  }
  if (password.size() > kPasswordBytesMax) {
    return Error{path + ": is too long for a password, of which " +
                 std::to_string(kPasswordBytesMax) + " bytes are the most"};
  }
  const auto control = [](char c) { return static_cast<unsigned char>(c) < ' ' || c == 0x7f; };
  if (std::any_of(password.begin(), password.end(), control)) {
    return Error{path +
                 ": has several lines, or a control character such as the carriage return of "
                 "Windows; its only line must be the password"};
  }
  return password;
}

}  // namespace annulus::proxy
