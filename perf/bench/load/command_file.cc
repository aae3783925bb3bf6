#include "perf/bench/load/command_file.h"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <charconv>
#include <cstring>

namespace annulus::bench {

annulus::Result<CommandFile> CommandFile::open(const std::string& path, bool is_hex) {
  // Otherwise it would wait here for the writer of a named pipe, and Ctrl-C could not end that.
  const int file =
      path == "-" ? dup(STDIN_FILENO) : ::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (file < 0) {
    return Error{path + ": cannot be read (" + std::strerror(errno) +
                 "); name a file with one command on each line"};
  }
  return CommandFile(path == "-" ? "the standard input" : path, dataplane::Descriptor(file),
                     is_hex);
}

Error CommandFile::fault(const std::string& text) const {
  return Error{path_ + ":" + std::to_string(line_) + ": " + text};
}

Status CommandFile::read_ahead(std::uint64_t count, int stop_descriptor) {
  const std::size_t taken_bytes = offsets_[taken_];
  bodies_.erase(0, taken_bytes);
  offsets_.erase(offsets_.begin(),
                 offsets_.begin() + static_cast<std::ptrdiff_t>(std::exchange(taken_, 0)));
  for (std::size_t& offset : offsets_) offset -= taken_bytes;
  while (offsets_.size() <= count) {
    if (bodies_.size() + offsets_.size() * sizeof(std::size_t) > kAheadBytesMax) {
      return Error{path_ + ": the commands of one step take more than 2 GiB; lower --seconds"};
    }
    if (Status read = read_more(stop_descriptor); !read) return read;
  }
  return {};
}

Status CommandFile::read_more(int stop_descriptor) {
  std::array<pollfd, 2> inputs{{{file_.get(), POLLIN, 0}, {stop_descriptor, POLLIN, 0}}};
  poll(inputs.data(), inputs.size(), -1);
  if (inputs[1].revents != 0) return Error{"interrupted"};
  std::array<char, 1U << 16U> buffer;
  const ssize_t bytes = read(file_.get(), buffer.data(), buffer.size());
  if (bytes == 0) return on_end();
  if (bytes < 0) {
    if (errno == EAGAIN || errno == EINTR) return {};
    return Error{path_ + ": cannot be read (" + std::strerror(errno) + "); name another file"};
  }
  partial_line_.append(buffer.data(), static_cast<std::size_t>(bytes));
  std::string_view rest = partial_line_;
  for (std::size_t end = 0; (end = rest.find('\n')) != std::string_view::npos;) {
    if (Status added = add(rest.substr(0, end)); !added) return added;
    rest.remove_prefix(end + 1);
  }
  partial_line_.erase(0, partial_line_.size() - rest.size());
  // Such a line is too long even in hexadecimal, so this reports it without waiting for its end.
  return partial_line_.size() > 3 * kCommandBytesMax ? add(partial_line_) : Status();
}

Status CommandFile::on_end() {
  if (!partial_line_.empty()) return add(std::exchange(partial_line_, {}));
  if (!has_commands_) return Error{path_ + ": has no commands; write one on each line"};
  if (lseek(file_.get(), 0, SEEK_SET) != 0) {
    return Error{path_ + ": has ended after " + std::to_string(line_) +
                 " lines; let the generator go on until its pipe is closed, or save its output in "
                 "a file, which is repeated"};
  }
  line_ = 0;
  return {};
}

Status CommandFile::add(std::string_view line) {
  if (++line_ == 1) {
    if (line.starts_with("\xef\xbb\xbf")) line.remove_prefix(3);
    if (line.starts_with("\xff\xfe") || line.starts_with("\xfe\xff")) {
      return fault("the file is in UTF-16; save it as UTF-8");
    }
  }
  if (line.ends_with('\r')) line.remove_suffix(1);
  if (line.size() > kCommandBytesMax * (is_hex_ ? 2 : 1)) {
    return fault("a command has at most 1 MiB; write one command on each line");
  }
  if (line.find_first_not_of(" \t") == std::string_view::npos) return {};
  if (!is_hex_ && line.find_first_of(std::string_view("\r\0", 2)) != std::string_view::npos) {
    return fault(
        "the line has a zero byte or a carriage return; end lines with a line feed, and "
        "give binary commands with --hex");
  }
  if (!is_hex_) bodies_ += line;
  for (std::size_t at = 0; is_hex_ && at < line.size(); at += 2) {
    const std::string_view digits = line.substr(at, 2);
    std::uint8_t byte = 0;
    const char* const end =
        std::from_chars(digits.data(), digits.data() + digits.size(), byte, 16).ptr;
    if (end - digits.data() != 2) {
      return fault("column " + std::to_string(at + 1) + " needs two hexadecimal digits for --hex");
    }
    bodies_ += static_cast<char>(byte);
  }
  offsets_.push_back(bodies_.size());
  has_commands_ = true;
  return {};
}

}  // namespace annulus::bench
