// The command lines of `annulus import` and `annulus export`.
#include <CLI/CLI.hpp>
#include <cstdio>
#include <memory>

#include "tools/cli/commands.h"
#include "tools/cli/follow/follow_command.h"
#include "tools/cli/follow/user_import.h"
#include "tools/cli/migrate/rdb_export.h"
#include "tools/cli/migrate/rdb_import.h"

namespace annulus::tools {
namespace {

/// The names are those of redis-cli.
void add_tls_options(CLI::App& command, TlsClientOptions& options) {
  CLI::Option* const tls =
      command.add_flag("--tls", options.is_enabled, "Use TLS, and verify the proxy's certificate");
  const auto add = [&](const char* name, std::string& value, const char* help) {
    return command.add_option(name, value, help)->needs(tls);
  };
  add("--cacert", options.ca_file,
      "PEM file of the authorities to trust; by default, the system's");
  add("--cacertdir", options.ca_directory, "Directory of such files, prepared by 'openssl rehash'");
  CLI::Option* const certificate =
      add("--cert", options.certificate_file, "PEM client certificate");
  certificate->needs(
      add("--key", options.key_file, "PEM key of that certificate")->needs(certificate));
  add("--sni", options.server_name,
      "Name that the proxy's certificate must have; by default, the host");
}

void add_port_options(CLI::App& command, RedisPortOptions& options) {
  command.add_option("--host", options.server.host, "Host of a proxy")->capture_default_str();
  command.add_option("--port", options.server.port, "Its Redis port")
      ->check(CLI::Range(1, 65'535))
      ->capture_default_str();
  command.add_option("--user", options.user, "User to log in as; by default, the default user");
  command.add_option("--password-file", options.password_file,
                     "File with its password; by default, ANNULUS_PASSWORD is used");
  add_tls_options(command, options.server.tls);
}

int report_migration(const Status& outcome) {
  std::fflush(stdout);
  return exit_status(outcome);
}

/// A program with its own services may have a command of this name, which then takes precedence.
CLI::App* add_unless_taken(CLI::App& app, const std::string& name, const std::string& summary) {
  const auto has_name = [&name](const CLI::App* other) { return other->check_name(name); };
  return app.get_subcommands(has_name).empty() ? app.add_subcommand(name, summary) : nullptr;
}

void add_follow_options(CLI::App& command, FollowArguments& arguments) {
  constexpr const char* kGroup = "Following a running server";
  CLI::Option* const follow =
      command
          .add_option("--follow", arguments.url,
                      "Instead of a file, copy the server at redis://[USER@]HOST[:PORT] and then "
                      "its writes; rediss:// uses TLS")
          ->group(kGroup);
  for (const char* other : {"file", "--merge", "--skip-unsupported", "--undo", "--undo-file"}) {
    follow->excludes(other);
  }
  const auto add = [&](const char* name, auto& value, const char* help) {
    return command.add_option(name, value, help)->needs(follow)->group(kGroup);
  };
  add("--proxies", arguments.proxies, "Proxies to fail over between, as HOST:PORT,HOST:PORT,...")
      ->delimiter(',')
      ->excludes("--host")
      ->excludes("--port");
  add("--spool-dir", arguments.spool_directory,
      "Directory for the snapshot and for the writes that wait to be applied")
      ->capture_default_str();
  CLI::Option* const cut_over =
      command
          .add_flag("--cut-over", arguments.cuts_over,
                    "Confirm that the cluster equals the source, and end the running follower")
          ->needs(follow)
          ->excludes("--replace")
          ->group(kGroup);
  command
      .add_flag("--skip-comparison", arguments.skips_comparison,
                "Cut over without asking the source, for example because it is lost")
      ->needs(cut_over)
      ->group(kGroup);
  command
      .add_flag("--ignore-sentinels", arguments.ignores_sentinels,
                "Cut over although the source's Sentinels do not confirm that it is the primary")
      ->needs(cut_over)
      ->group(kGroup);
}

void add_user_options(CLI::App& command, std::string& source, bool& is_forced) {
  constexpr const char* kGroup = "Importing users";
  CLI::Option* const users =
      command
          .add_option("--users", source,
                      "Instead of keys, copy the users of an ACL file, or of the server at "
                      "redis://[USER@]HOST[:PORT]; rediss:// uses TLS")
          ->group(kGroup);
  for (const char* other : {"file", "--follow", "--replace", "--merge", "--skip-unsupported",
                            "--undo", "--undo-file"}) {
    users->excludes(other);
  }
  command
      .add_flag("--force", is_forced,
                "Import them even if that lets clients in without a password, or locks you out")
      ->needs(users)
      ->group(kGroup);
}

void add_source_options(CLI::App& command, FollowArguments& arguments) {
  const auto add = [&](const char* name, std::string& value, const char* help) {
    return command.add_option(name, value, help)
        ->excludes("file")
        ->group("Logging in to the server of --follow or --users");
  };
  add("--source-password-file", arguments.password_file,
      "File with the source's password; by default, ANNULUS_SOURCE_PASSWORD is used");
  add("--source-cacert", arguments.tls.ca_file,
      "PEM file of the authorities to trust for the source; by default, the system's");
  CLI::Option* const certificate =
      add("--source-cert", arguments.tls.certificate_file, "PEM client certificate for the source");
  certificate->needs(add("--source-key", arguments.tls.key_file, "PEM key of that certificate")
                         ->needs(certificate));
  add("--source-sni", arguments.tls.server_name,
      "Name that the source's certificate must have; by default, its host");
}

void add_import_command(CLI::App& app, int& status) {
  CLI::App* const command = add_unless_taken(
      app, "import", "Copy an RDB file, or a running Redis or Valkey, to a cluster");
  if (command == nullptr) return;
  auto options = std::make_shared<ImportOptions>();
  command->add_option("file", options->file, "The RDB file; required without --follow or --users");
  add_port_options(*command, options->port);
  CLI::Option* const replace = command->add_flag(
      "--replace", options->replaces, "Delete all keys of the cluster once the file is checked");
  command
      ->add_flag("--merge", options->merges,
                 "Keep the cluster's keys, and overwrite those that the file has")
      ->excludes(replace);
  command->add_flag("--skip-unsupported", options->skips_unsupported,
                    "Leave out and list the keys and libraries that Annulus cannot hold");
  command->add_flag(
      "--undo", options->undoes,
      "Import nothing, and put back what an unfinished import of the file has changed");
  command->add_option(
      "--undo-file", options->undo_file,
      "Where to save what the import changes until it has ended; by default, beside the file");
  auto follow = std::make_shared<FollowArguments>();
  add_follow_options(*command, *follow);
  auto is_forced = std::make_shared<bool>(false);
  add_user_options(*command, follow->url, *is_forced);
  add_source_options(*command, *follow);
  command->callback([command, options, follow, is_forced, &status] {
    status = report_migration(
        command->count("--follow") != 0  ? run_follow_command(*follow, *options)
        : command->count("--users") != 0 ? import_users(*follow, options->port, *is_forced)
        : command->count("file") != 0
            ? import_rdb(*options)
            : Error{"name the RDB file to import, or a running server with --follow"});
  });
}

void add_export_command(CLI::App& app, int& status) {
  CLI::App* const command =
      add_unless_taken(app, "export", "Write the keys of a cluster to an RDB file for Redis");
  if (command == nullptr) return;
  auto options = std::make_shared<ExportOptions>();
  command->add_option("file", options->file, "The RDB file to create or replace")->required();
  add_port_options(*command, options->port);
  command->add_flag("--valkey", options->is_for_valkey,
                    "Write expiring fields of hashes for Valkey 9 instead of Redis 7.4");
  command->callback([options, &status] { status = report_migration(export_rdb(*options)); });
}

}  // namespace

void add_migrate_commands(CLI::App& app, int& status) {
  add_import_command(app, status);
  add_export_command(app, status);
}

}  // namespace annulus::tools
