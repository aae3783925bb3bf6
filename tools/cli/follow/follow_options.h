// The options of `annulus import --follow`, as they are typed and after they have been checked.
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "tools/cli/migrate/rdb_file.h"
#include "tools/cli/migrate/rdb_import.h"

namespace annulus::tools {

/// For how long a lost source or cluster is tried again, and how often.
constexpr std::chrono::seconds kOutageTimeMax{300};
constexpr std::chrono::milliseconds kOutagePause{100};

struct FollowArguments {
  std::string url;
  std::string password_file;
  TlsClientOptions tls;
  std::vector<std::string> proxies;
  std::string spool_directory = ".";
  bool cuts_over = false;
  bool ignores_sentinels = false;
  bool skips_comparison = false;
};

struct SourceOptions {
  /// Errors name `option` as the one that has the URL.
  static Result<SourceOptions> from(const FollowArguments& arguments, const std::string& option);

  ServerOptions server;
  std::string user;  // empty for the default user
  std::string password;
};

struct FollowOptions {
  /// No error quotes the URL, because it may contain a password.
  static Result<FollowOptions> from(const FollowArguments& arguments, const ImportOptions& import);

  /// Creates a file for a snapshot or a stream, which disappears with this process.
  Result<RdbFile> create_spool_file() const;

  SourceOptions source;
  std::vector<RedisPortOptions> proxies;  // at least one
  std::string spool_directory;
  bool replaces = false;
  bool ignores_sentinels = false;
  bool skips_comparison = false;
};

/// Completes an error about a spool file.
Error with_spool_advice(const Error& error);

}  // namespace annulus::tools
