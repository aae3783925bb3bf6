// `annulus keygen`: creates a cluster's secret file, and takes it through the steps of a rotation.
#include <CLI/CLI.hpp>
#include <cstdio>
#include <filesystem>
#include <memory>
#include <utility>

#include "dataplane/quoting.h"
#include "node/config/program_name.h"
#include "node/config/secret_file.h"
#include "node/server/health/second_site.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

using dataplane::auth::Keyring;
using dataplane::auth::Secret;

struct KeygenArguments {
  std::string file;
  std::string step;
  std::string config_file;
  bool names_config = false;
  bool ignores_standbys = false;
};

Secret random_secret() {
  Secret secret{};
  dataplane::auth::fill_random(secret);
  return secret;
}

/// The only step of a rotation that may be applied to the keyring.
std::string next_step(const Keyring& keyring) {
  if (!keyring.spare) return "add";
  return keyring.spare_is_previous ? "drop" : "switch";
}

void take_next_step(Keyring& keyring) {
  if (!keyring.spare) {
    Secret next = random_secret();
    while (dataplane::auth::key_id(next) == dataplane::auth::key_id(keyring.current)) {
      next = random_secret();
    }
    keyring.spare = next;
  } else if (!keyring.spare_is_previous) {
    std::swap(keyring.current, *keyring.spare);
    keyring.spare_is_previous = true;
  } else {
    keyring = {keyring.current};
  }
}

Status create_secret(const std::string& file) {
  const Keyring keyring{random_secret()};
  if (Status created = create_secret_file(file, keyring); !created) return created;
  std::printf(
      "%s: %s\nCopy it to every machine with a node or a native client, and name it as "
      "'secret_file' in [cluster].\n",
      file.c_str(), describe(keyring).c_str());
  return {};
}

Result<Config> load_config_of_secret(const std::string& path, const std::string& secret_file) {
  Result<Config> config = load_config(path, ServiceNames::kAny);
  std::error_code failure;
  if (!config || std::filesystem::equivalent(config->cluster.secret_file, secret_file, failure)) {
    return config;
  }
  return Error{path + ": its 'secret_file' is not " + secret_file + "; give --config another file"};
}

/// Both sides must have the key with which the other seals its packets.
Status expect_standbys_have_keys(const KeygenArguments& arguments, const Keyring& next) {
  const auto rotated = [ours = key_ids(next)](StandbyReport& standby) {
    const std::vector<std::uint16_t>& theirs = standby.told.standby_keys;
    if (theirs.empty()) return;  // Release 0.8 does not tell them.
    if (std::ranges::contains(theirs, ours[0]) && std::ranges::contains(ours, theirs[0])) return;
    standby.obstacle =
        "has missed a step of the rotation, and is cut off by this one; copy the "
        "secret file to it";
  };
  const std::string operation = "--rotate " + arguments.step;
  Result<Config> config = load_config_of_secret(arguments.config_file, arguments.file);
  if (config) return expect_second_site(*config, operation, arguments.ignores_standbys, rotated);
  if (arguments.names_config) return config.error();
  // A folder elsewhere may be a copy on a machine that does not reach the cluster, so it only
  // warns.
  config =
      load_config_of_secret(resolve_secret_path(arguments.file, "cluster.toml"), arguments.file);
  return config ? expect_second_site(*config, operation, true, rotated) : Status();
}

Status rotate_secret(const KeygenArguments& arguments) {
  const std::string& file = arguments.file;
  const std::string& step = arguments.step;
  Result<Keyring> keyring = read_secret_file(file);
  if (!keyring) return keyring.error();
  if (step != next_step(*keyring)) {
    return Error{file + ": has " + describe(*keyring) + ", so its next step is --rotate " +
                 next_step(*keyring) + ", not " + step};
  }
  take_next_step(*keyring);
  if (step != "add") {
    if (Status follows = expect_standbys_have_keys(arguments, *keyring); !follows) return follows;
  }
  if (Status replaced = replace_secret_file(file, *keyring); !replaced) return replaced;
  std::printf("%s: %s\nCopy it to every machine with a node or a native client", file.c_str(),
              describe(*keyring).c_str());
  if (keyring->spare) {
    std::printf(", wait until all have reloaded it, and then run: %s keygen --rotate %s %s\n",
                program_name().c_str(), next_step(*keyring).c_str(), shell_path(file).c_str());
  } else {
    std::printf(", which completes the rotation.\n");
  }
  return {};
}

}  // namespace

void add_keygen_command(CLI::App& app, int& status) {
  CLI::App* const keygen =
      app.add_subcommand("keygen", "Create the secret of a cluster, or rotate its key");
  const auto arguments = std::make_shared<KeygenArguments>();
  keygen->add_option("file", arguments->file, "The secret file")->required();
  keygen
      ->add_option("--rotate", arguments->step,
                   "Take one step of a rotation: add a new key, switch to it, drop the old one")
      ->transform(CLI::IsMember({"add", "switch", "drop"}, CLI::ignore_case));
  const CLI::Option* const config = add_config_option(
      *keygen, arguments->config_file, "Configuration file, whose standbys a rotation asks");
  add_ignore_standbys_flag(*keygen, arguments->ignores_standbys);
  keygen->callback([arguments, config, &status] {
    arguments->names_config = !config->empty();
    status = exit_status(arguments->step.empty() ? create_secret(arguments->file)
                                                 : rotate_secret(*arguments));
  });
}

}  // namespace annulus::tools
