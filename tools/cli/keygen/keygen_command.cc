// `annulus keygen`: creates a cluster's secret file, and takes it through the steps of a rotation.
#include <CLI/CLI.hpp>
#include <cstdio>
#include <memory>
#include <utility>

#include "dataplane/quoting.h"
#include "node/config/program_name.h"
#include "node/config/secret_file.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

using dataplane::auth::Keyring;
using dataplane::auth::Secret;

struct KeygenArguments {
  std::string file;
  std::string step;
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

Status rotate_secret(const std::string& file, const std::string& step) {
  Result<Keyring> keyring = read_secret_file(file);
  if (!keyring) return keyring.error();
  if (step != next_step(*keyring)) {
    return Error{file + ": has " + describe(*keyring) + ", so its next step is --rotate " +
                 next_step(*keyring) + ", not " + step};
  }
  take_next_step(*keyring);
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
  keygen->callback([arguments, &status] {
    status = exit_status(arguments->step.empty() ? create_secret(arguments->file)
                                                 : rotate_secret(arguments->file, arguments->step));
  });
}

}  // namespace annulus::tools
