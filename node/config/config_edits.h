// The changes that commands make to a configuration file. They keep its other lines as they are,
// and leave the file unchanged if they fail.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "dataplane/result.h"

namespace annulus::tools {

/// A table without a `name` is named after its position, as in "replica2", so deleting a table
/// would rename those after it. This adds the missing lines, and returns their number.
Result<std::size_t> write_default_names(const std::string& path);

/// The keys of a short [[servers]] table. Empty ones are left out.
struct NewServer {
  std::string name{};
  std::string host{};
  std::string client_host{};
  std::string device{};
  bool joins = false;
  bool has_acceptor = true;
  std::uint32_t founding_group = 1;
};

/// Reads the servers of a command line. Each word is HOST, which leaves the name empty, or
/// NAME=HOST. A single device is given to all of them.
Result<std::vector<NewServer>> parse_new_servers(const std::vector<std::string>& words,
                                                 const std::vector<std::string>& client_hosts,
                                                 const std::vector<std::string>& devices);

bool is_loopback_host(const std::string& host);
/// Returns `text` as a string of TOML.
std::string toml_string(const std::string& text);
/// Returns the text of a file with the server's table at its end. A server that shares its host
/// with others gets the ports after theirs, which is allowed on the loopback interface only.
Result<std::string> with_server_table(const std::string& text, const NewServer& server);

/// Fails if the file would be invalid, or the new proxy less protected than another.
Status append_server_table(const std::string& path, const NewServer& server);
/// Appends all of the tables or none.
Status append_server_tables(const std::string& path, const std::vector<NewServer>& servers);
/// Returns the text that append_server_tables() would write.
Result<std::string> text_with_servers(const std::string& path,
                                      const std::vector<NewServer>& servers);
/// Deletes the short table of a server that is no longer a member. If no other table names its
/// partitions, all servers lose that key, because the cluster stores who holds which by then.
Status delete_server_table(const std::string& path, const std::string& name);

}  // namespace annulus::tools
