#include "node/server/founding_files.h"

#include <filesystem>
#include <fstream>
#include <string>

#include "dataplane/random_epoch.h"
#include "node/assembly/recorded_settings.h"
#include "recovery/directory.h"
#include "recovery/private_files.h"

namespace annulus::tools {
namespace {

constexpr const char* kTokenFile = "/token";
constexpr const char* kFoundersFile = "/founders";

Status write_founding_file(const NodeConfig& acceptor, const char* file, const std::string& text) {
  if (Status made = recovery::make_private_directory(acceptor.directory); !made) return made;
  if (Status written = write_durably(acceptor.directory + file, text); !written) return written;
  return recovery::sync_directory(acceptor.directory);
}

Status erase_founding_file(const NodeConfig& acceptor, const char* file) {
  const std::string path = acceptor.directory + file;
  std::error_code failure;
  if (!std::filesystem::exists(path, failure)) return {};
  if (std::filesystem::remove(path, failure)) return recovery::sync_directory(acceptor.directory);
  return Error{path + ": cannot be deleted: " + failure.message() +
               "; this user must be able to write to the directory"};
}

}  // namespace

Result<std::uint64_t> ensure_token(const NodeConfig& acceptor) {
  std::uint64_t token = 0;
  std::ifstream file(acceptor.directory + kTokenFile);
  if (!(file >> token) || token == 0) token = dataplane::random_epoch();
  // An existing token is written too, because its process may have ended before the sync.
  const Status written = write_founding_file(acceptor, kTokenFile, std::to_string(token) + "\n");
  if (!written) return written.error();
  return token;
}

Status erase_token(const NodeConfig& acceptor) { return erase_founding_file(acceptor, kTokenFile); }

Status write_founders(const NodeConfig& acceptor, std::uint64_t cluster,
                      const consensus::Founders& founders) {
  std::string text = std::to_string(cluster) + "\n";
  for (std::size_t i = 0; i < founders.ids.size() && founders.ids[i] != 0; ++i) {
    text += std::to_string(founders.ids[i].get()) + " " + std::to_string(founders.tokens[i].get()) +
            "\n";
  }
  return write_founding_file(acceptor, kFoundersFile, text);
}

std::optional<consensus::Founders> read_founders(const NodeConfig& acceptor,
                                                 std::uint64_t cluster) {
  std::ifstream file(acceptor.directory + kFoundersFile);
  if (std::uint64_t stored = 0; !(file >> stored) || stored != cluster) return std::nullopt;
  consensus::Founders founders{};
  std::uint32_t id = 0;
  std::uint64_t token = 0;
  for (std::size_t i = 0; i < founders.ids.size() && file >> id >> token; ++i) {
    founders.ids[i] = id;
    founders.tokens[i] = token;
  }
  return founders;
}

Status erase_founders(const NodeConfig& acceptor) {
  return erase_founding_file(acceptor, kFoundersFile);
}

}  // namespace annulus::tools
