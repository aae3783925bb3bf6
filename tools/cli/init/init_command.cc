// `annulus init`: writes the folder of a new cluster, and prints the commands that start it.
#include <fcntl.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <map>
#include <optional>
#include <print>
#include <ranges>
#include <sstream>

#include "dataplane/cpu_quota.h"
#include "dataplane/quoting.h"
#include "dataplane/udp/udp_socket.h"
#include "node/assembly/memory_need.h"
#include "node/assembly/restore.h"
#include "node/config/config_edits.h"
#include "node/config/program_name.h"
#include "node/config/secret_file.h"
#include "node/services.h"
#include "recovery/directory.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

constexpr std::uint32_t kInitMemoryMbMax = 131'072;  // This is the most that "kv" can hold.
constexpr std::uint32_t kSettingsStoreMb = 64;
constexpr std::uint32_t kLimitStepMb = 16;

struct InitArguments {
  std::vector<std::string> hosts;
  std::vector<std::string> client_hosts;
  std::vector<std::string> devices;
  std::string folder = "annulus-cluster";
  std::optional<std::string> data_directory;
  std::optional<std::string> state_directory;
  std::optional<std::string> bind;
  std::map<std::string, std::optional<std::uint32_t>> numbers;  // by key of [server_defaults]
  std::uint32_t groups = 1;
  std::uint32_t metrics_port = 9'464;
  std::optional<std::uint32_t> memory_mb;
};

struct NewFile {
  std::string path;
  std::string text;
  mode_t mode;
};

std::uint64_t new_cluster_id() {
  std::uint64_t id = 0;
  while (id == 0 || is_restored_id(id)) {
    dataplane::auth::fill_random(std::as_writable_bytes(std::span(&id, 1)));
    id >>= 1U;  // The integers of TOML are signed.
  }
  return id;
}

/// It has 160 random bits, and needs no quoting in a shell or a URL.
std::string new_password() {
  constexpr std::string_view kLetters = "abcdefghijklmnopqrstuvwxyz234567";
  std::string password(32, '\0');
  dataplane::auth::fill_random(std::as_writable_bytes(std::span(password)));
  for (char& c : password) c = kLetters[static_cast<unsigned char>(c) % kLetters.size()];
  return password;
}

Result<std::vector<NewServer>> servers_to_create(const InitArguments& given) {
  const std::size_t count = given.hosts.size() / given.groups;
  if (given.groups > 1 && (given.hosts.size() % given.groups != 0 || count % 2 == 0)) {
    return Error{std::to_string(given.hosts.size()) + " hosts do not make " +
                 std::to_string(given.groups) +
                 " groups; name the same odd number for each group, such as 3"};
  }
  if (count % 2 == 0 || count > consensus::kAcceptorsMax) {
    return Error{"a cluster cannot be created with " + std::to_string(count) +
                 " servers; name 3 hosts to survive one failure, 5 for two, and at most " +
                 std::to_string(consensus::kAcceptorsMax)};
  }
  auto parsed = parse_new_servers(given.hosts, given.client_hosts, given.devices);
  if (!parsed) return parsed.error();
  std::vector<NewServer> servers = std::move(parsed).value();
  for (std::size_t i = 0; i < servers.size(); ++i) {
    NewServer& server = servers[i];
    if (server.name.empty()) server.name = "server" + std::to_string(i + 1);
    if (given.devices.size() == 1) server.device.clear();  // It is in [server_defaults].
    server.has_acceptor = i < count;
    server.founding_group = static_cast<std::uint32_t>(i / count + 1);
  }
  return servers;
}

/// Returns the first service that the packaged program lacks, or null.
const ServiceMaker* first_own_service() {
  const auto found = std::ranges::find(offered_services(), false, &ServiceMaker::redis);
  return found == offered_services().end() ? nullptr : &*found;
}

/// The service that gets the memory of the machine.
std::string main_service() {
  if (const ServiceMaker* const own = first_own_service()) return own->name;
  return std::ranges::count(service_names(), "kv") != 0 ? "kv" : "btree";
}

struct MemoryChoice {
  std::uint32_t main_mb = kLimitStepMb;  // the limit of main_service()
  std::uint32_t other_mb = 0;            // the limit of each other service
  bool has_small_buffers = false;
};

/// Chooses all but the main limit, which depends on the rest of the file. A limit that is given may
/// be meant for a larger machine than this one.
MemoryChoice scale_to_machine(const InitArguments& given, std::size_t servers_here) {
  constexpr std::uint64_t kSmallServerMb = 3'072;
  // Each other service gets a share of what a server has beyond its least buffers.
  constexpr std::uint64_t kLeastServerMb = 512;
  constexpr std::uint64_t kOtherShare = 24;
  const std::uint64_t server_mb =
      std::max({(dataplane::machine_memory_bytes() >> 20U) / servers_here,
                kMemoryPerLimit * given.memory_mb.value_or(0), kLeastServerMb});
  const std::uint64_t share_mb =
      (server_mb - kLeastServerMb) / kOtherShare / kLimitStepMb * kLimitStepMb;
  return {.main_mb = given.memory_mb.value_or(kLimitStepMb),
          .other_mb = static_cast<std::uint32_t>(
              std::clamp<std::uint64_t>(share_mb, kLimitStepMb, ServiceConfig{}.memory_mb)),
          .has_small_buffers = server_mb < kSmallServerMb};
}

/// Returns the largest limit of main_service() with which the servers fit this machine, or the
/// smallest one if none does.
std::uint32_t largest_limit_mb(Config config, std::span<const Server> servers) {
  ServiceConfig& service =
      *std::ranges::find(config.cluster.services, main_service(), &ServiceConfig::name);
  const auto fits = [&](std::uint32_t steps) {
    service.memory_mb = steps * kLimitStepMb;
    return needed_memory_mb(config, servers) <= dataplane::machine_memory_bytes() >> 20U;
  };
  const auto steps = std::views::iota(2U, kInitMemoryMbMax / kLimitStepMb + 1);
  const auto fitting = std::ranges::partition_point(steps, fits) - steps.begin();
  return static_cast<std::uint32_t>(fitting + 1) * kLimitStepMb;
}

/// Every service is listed, because a file with any such table runs only the listed services.
std::string service_tables(const MemoryChoice& memory) {
  std::string text = "\n# These are the most MiB of data on each server. Keep the tables' order.\n";
  for (const std::string& name : service_names()) {
    text += "[[services]]\nname = " + toml_string(name) + "\nmemory_mb = " +
            std::to_string(name == main_service() ? memory.main_mb : memory.other_mb) + "\n";
  }
  if (std::ranges::count(service_names(), "kv") != 0) return text;
  return text +
         "[[services]]\nname = \"kv\"   # The Redis port keeps its users here.\nmemory_mb = " +
         std::to_string(std::min(kSettingsStoreMb, memory.other_mb)) + "\n";
}

/// Returns the file up to its first server.
std::string initial_settings(const InitArguments& given, const NewServer& first,
                             const MemoryChoice& memory) {
  std::string text =
      "# Every server has a copy of this folder. See \"Configuration\" in the manual.\n"
      "[cluster]\nid = " +
      std::to_string(new_cluster_id()) + "\n";
  text += given.devices.empty()
              ? "mtu = 1280                 # This fits any network, also through a tunnel.\n"
              : "transport = \"dpdk\"\n";
  text +=
      "dissemination = \"fanout\"   # This needs no multicast.\n"
      "durability = \"disk\"\nhash_tags = true\nsecret_file = \"cluster.key\"\n";

  if (memory.has_small_buffers) {
    text +=
        "\n[limits]                   # These buffers suit a machine with little memory.\n"
        "window = 64\nretain = 1024\nretain_mb = 16\n";
  }
  text += service_tables(memory);
  std::string metrics = given.bind.value_or(is_loopback_host(first.host) ? "127.0.0.1" : "0.0.0.0");
  if (metrics == "::") metrics = "[::]";
  text += memory.has_small_buffers ? "\n[process]\n" : "\n[process]\nproxy_threads = \"auto\"\n";
  text += "metrics = " + toml_string(metrics + ":" + std::to_string(given.metrics_port)) +
          "   # It is read-only, has no password, and opens beside the Redis "
          "port.\n\n[server_defaults]\npassword_file = "
          "\"redis-password\"\n";
  text +=
      "# With the next line, the Sentinel port needs the password for questions too.\n"
      "# sentinel_password_file = \"redis-password\"\n";
  if (memory.has_small_buffers) text += "replay_mb = 8              # This saves memory too.\n";
  if (given.data_directory) text += "directory = " + toml_string(*given.data_directory) + "\n";
  if (given.state_directory) {
    text += "state_directory = " + toml_string(*given.state_directory) + "\n";
  }
  const std::string& reached = first.client_host.empty() ? first.host : first.client_host;
  const bool is_named = reached.find(':') == std::string::npos &&
                        reached.find_first_not_of("0123456789.") != std::string::npos;
  if (given.bind) {
    text += "bind = " + toml_string(*given.bind) + "\n";
  } else if (is_named && !is_loopback_host(reached)) {
    text += "bind = \"0.0.0.0\"           # On its own machine, a name may stand for 127.0.1.1.\n";
  }
  if (given.devices.size() == 1) text += "device = " + toml_string(given.devices[0]) + "\n";
  for (const auto& [key, value] : given.numbers) {
    if (value) text += key + " = " + std::to_string(*value) + "\n";
  }
  return text + "\n";
}

Status create_new_file(const NewFile& file) {
  const dataplane::Descriptor opened(
      open(file.path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, file.mode));
  if (opened.get() >= 0) {
    errno = ENOSPC;  // A short write sets no error.
    const ssize_t written = write(opened.get(), file.text.data(), file.text.size());
    if (written == std::ssize(file.text) && fsync(opened.get()) == 0) return {};
  }
  Error error{file.path + ": " +
              (errno == EEXIST ? "exists already, and a cluster may depend on it"
                               : "cannot be written (" + std::string(std::strerror(errno)) + ")") +
              "; name another folder with --dir"};
  if (opened.get() >= 0) unlink(file.path.c_str());
  return error;
}

/// Creates all of the files or none.
Status create_new_files(const std::string& folder, const std::vector<NewFile>& files) {
  std::error_code failure;
  std::filesystem::create_directories(folder, failure);
  if (failure) {
    return Error{"the folder '" + folder + "' cannot be created (" + failure.message() +
                 "); name another with --dir"};
  }
  for (std::size_t i = 0; i < files.size(); ++i) {
    Status created = create_new_file(files[i]);
    if (created) continue;
    for (const NewFile& earlier : std::span(files).first(i)) unlink(earlier.path.c_str());
    return created;
  }
  return recovery::sync_directory(folder);
}

void print_next_commands(const InitArguments& given, const std::vector<NewServer>& servers) {
  const std::string& program = program_name();
  const bool is_local = is_loopback_host(servers.front().host);
  const std::string written = shell_path(given.folder);
  const std::string folder = is_local ? written : "/etc/annulus";
  const std::string config = is_local ? " --config " + folder + "/cluster.toml" : "";
  const auto machine = [&given](const NewServer& server) {
    if (!server.client_host.empty()) return server.client_host;
    return given.devices.empty() ? server.host : server.name;
  };
  std::ostringstream out;
  if (is_local) {
    out << "Start the servers:\n";
    for (const NewServer& server : servers) {
      out << "  " << program << " node" << config << " --name " << server.name << " --auto &\n";
    }
  } else {
    if (first_own_service() != nullptr) {
      out << "On each server, install this program beside the package, and name it to the units:\n"
          << "  install " << program << " /usr/local/bin/\n  echo ANNULUS_PROGRAM=/usr/local/bin/"
          << program << " >>/etc/default/annulus\n";
    }
    out << "Copy the folder to each server, and start it:\n";
    for (const NewServer& server : servers) {
      out << "  rsync -rp " << written << "/ root@" << machine(server) << ":" << folder
          << "\n  ssh root@" << machine(server) << " systemctl enable --now "
          << (given.devices.empty() ? "annulus@" : "annulus-dpdk@") << server.name << "\n";
    }
    out << "Without the package's unit, start each with:\n  " << program << " node" << config
        << " --name NAME --auto\n";
  }
  out << "\nThe cluster serves once all have started. Then, on a server:\n  " << program
      << " cluster status" << config << "\n  REDISCLI_AUTH=$(cat " << folder
      << "/redis-password) redis-cli -h " << machine(servers.front());
  if (const auto port = given.numbers.at("redis_port")) out << " -p " << *port;
  std::printf("%s PING\n", out.str().c_str());
}

/// Sets `text` to the file, and returns what that says.
Result<Config> draft_file(const InitArguments& given, const std::vector<NewServer>& servers,
                          const MemoryChoice& memory, std::string& text) {
  text = initial_settings(given, servers.front(), memory);
  for (const NewServer& server : servers) {
    const Result<std::string> longer = with_server_table(text, server);
    if (!longer) return longer.error();
    text = *longer;
  }
  Result<Config> config = parse_config(text, std::filesystem::path(given.folder) / "cluster.toml");
  if (config) return config;
  return Error{"nothing was written, because these arguments give an invalid file:\n" +
               config.error().message};
}

void print_limit(const InitArguments& given, const MemoryChoice& memory, const Config& config,
                 std::span<const Server> here) {
  std::println(
      "The store '{}' is limited to {} MiB{}.\nWith buffers and an export, {} up to {} MiB of "
      "memory, and this machine has {} MiB.\nTo change that, edit memory_mb in cluster.toml{}.\n",
      main_service(), memory.main_mb, given.memory_mb ? ", as --memory-mb says" : "",
      here.size() == 1 ? "a server needs" : std::to_string(here.size()) + " servers need",
      needed_memory_mb(config, here), dataplane::machine_memory_bytes() >> 20U,
      memory_may_decide_results(main_service()) ? " before the first start" : "");
}

Status initialize(const InitArguments& given) {
  const auto servers = servers_to_create(given);
  if (!servers) return servers.error();
  const bool is_local = is_loopback_host(servers->front().host);
  const std::size_t sharing = is_local ? servers->size() : 1;
  MemoryChoice memory = scale_to_machine(given, sharing);
  std::string text;
  Result<Config> config = draft_file(given, *servers, memory, text);
  if (!config) return config.error();
  std::vector<Server> here = servers_of(config->cluster);
  here.resize(sharing);
  if (!given.memory_mb) {
    memory.main_mb = largest_limit_mb(*config, here);
    config = draft_file(given, *servers, memory, text);
    if (!config) return config.error();
  }
  if (is_local || !given.memory_mb) {
    std::string warning = memory_warning(*config, here);
    if (!warning.empty()) config.value().warnings.push_back(std::move(warning));
  }
  for (const NodeConfig& node : config->cluster.nodes) {
    if (node.listen.port == given.metrics_port || node.sentinel.listen.port == given.metrics_port) {
      return Error{"the metrics would have a port of " + node.name +
                   "; choose another with --metrics-port"};
    }
  }
  dataplane::auth::Keyring keyring{};
  dataplane::auth::fill_random(keyring.current);
  const std::filesystem::path folder = given.folder;
  Status created =
      create_new_files(folder, {{config->path, text, 0644},
                                {folder / "cluster.key", format_keyring(keyring), 0600},
                                {folder / "redis-password", new_password() + "\n", 0600}});
  if (!created) return created;
  for (const std::string& warning : config->warnings) {
    std::fprintf(stderr, "warning: %s\n", warning.c_str());
  }
  if (config->cluster.nodes.back().sentinel.listen.port == 0) {
    std::fprintf(stderr,
                 "warning: the servers have no Sentinel ports, because clients cannot connect to a "
                 "DPDK port; give each server a 'client_host', as --client-hosts does\n");
  }
  std::println("Wrote cluster.toml, cluster.key and redis-password to {}.\n", given.folder);
  print_limit(given, memory, *config, here);
  if (given.groups > 1) {
    std::printf(
        "Each group has that limit. Commands that combine keys need them in one group, so add a "
        "tag rule for each job queue; see \"Growing\" in the manual.\n\n");
  }
  print_next_commands(given, *servers);
  return {};
}

}  // namespace

void add_init_command(CLI::App& app, int& status) {
  CLI::App* const init = app.add_subcommand(
      "init", "Write the configuration, the secret and the password of a new cluster");
  const auto given = std::make_shared<InitArguments>();
  init->add_option("hosts", given->hosts,
                   "The host name or IPv4 address of each server, or NAME=HOST to name it")
      ->required();
  init->add_option(
          "--groups", given->groups,
          "Divide the hosts, in their order, into this many groups, each with a share of the keys")
      ->check(CLI::Range(1U, consensus::kPartitionsMax))
      ->capture_default_str();
  init->add_option("--dir", given->folder, "The folder to write; no file is ever overwritten")
      ->capture_default_str();
  init->add_option_function<std::string>(
      "--data-dir", [given](const std::string& path) { given->data_directory = path; },
      "Where servers keep their data, absolute or within the folder "
      "(default: /var/lib/annulus)");
  init->add_option("--state-dir", given->state_directory,
                   "Where servers keep their checkpoints instead. On a second device, these do not "
                   "slow the log down");
  init->add_option("--device", given->devices,
                   "Use DPDK on this device, given once or for each server. The hosts are then "
                   "unused addresses for these ports")
      ->allow_extra_args(false);
  init->add_option("--client-hosts", given->client_hosts,
                   "Where Redis clients reach the servers, such as a,b,c (default: the hosts)")
      ->delimiter(',')
      ->allow_extra_args(false);
  init->add_option("--bind", given->bind,
                   "Open the Redis, Sentinel and metrics ports on all addresses; :: includes IPv6")
      ->check(CLI::IsMember({"0.0.0.0", "::"}));
  const CLI::Range port(1, 65'535);
  init->add_option("--port", given->numbers["port"], "The first UDP port (default: 4000)")
      ->check(port);
  init->add_option("--redis-port", given->numbers["redis_port"], "The Redis port (default: 6379)")
      ->check(port);
  init->add_option("--sentinel-port", given->numbers["sentinel_port"],
                   "The Sentinel port (default: 26379)")
      ->check(port);
  init->add_option("--metrics-port", given->metrics_port, "The port of the metrics")
      ->check(port)
      ->capture_default_str();
  init->add_option("--log-mb", given->numbers["log_mb"],
                   "The size of each server's log in MiB (default: 1024)");
  init->add_option("--memory-mb", given->memory_mb,
                   "The most data that the store holds, in MiB (default: what fits this machine's "
                   "memory, which servers on the loopback interface share)")
      ->check(CLI::Range(1U, kInitMemoryMbMax));
  init->callback([given, &status] { status = exit_status(initialize(*given)); });
}

}  // namespace annulus::tools
