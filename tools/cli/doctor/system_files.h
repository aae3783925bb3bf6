// Reads the small files of /sys and /proc. A file that is missing reads as empty, or as 0.
#pragma once

#include <algorithm>
#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>
#include <vector>

namespace annulus::doctor {

inline std::string first_line(const std::filesystem::path& file) {
  std::ifstream in(file);
  std::string line;
  std::getline(in, line);
  return line;
}

/// The file's number, decimal or hexadecimal ("0x8086").
inline std::uint64_t number_in(const std::filesystem::path& file) {
  return std::strtoull(first_line(file).c_str(), nullptr, 0);
}

/// The last part of the path that a symbolic link points to.
inline std::string link_name(const std::filesystem::path& link) {
  std::error_code failure;
  return std::filesystem::read_symlink(link, failure).filename().string();
}

/// The entries of a directory whose names start with `prefix`, sorted. A directory of /proc may
/// vanish while it is read.
inline std::vector<std::filesystem::path> entries(const std::filesystem::path& directory,
                                                  const std::string& prefix = "") {
  std::vector<std::filesystem::path> found;
  std::error_code failure;
  for (std::filesystem::directory_iterator entry(directory, failure), end; !failure && entry != end;
       entry.increment(failure)) {
    if (entry->path().filename().string().starts_with(prefix)) found.push_back(entry->path());
  }
  std::sort(found.begin(), found.end());
  return found;
}

}  // namespace annulus::doctor
