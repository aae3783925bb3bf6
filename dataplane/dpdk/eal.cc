#include "dataplane/dpdk/eal.h"

#include <fcntl.h>
#include <rte_alarm.h>
#include <rte_eal.h>
#include <rte_errno.h>
#include <rte_lcore.h>
#include <rte_log.h>
#include <rte_version.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <future>
#include <mutex>
#include <optional>
#include <sstream>

#include "dataplane/dpdk/host_checks.h"
#include "dataplane/threads.h"

namespace annulus::dataplane {
namespace {

constexpr std::size_t kLogBytesMax = 64 * 1024;

/// Written by whichever thread DPDK logs from.
struct Log {
  std::mutex mutex;
  std::uint32_t capturing = 0;
  std::string text;
  std::string complaints;  // The warnings and errors among `text`.
};

Log& log() {
  static Log* instance = new Log;  // never destroyed: DPDK logs until the very end
  return *instance;
}

ssize_t write_log(void*, const char* bytes, std::size_t count) {
  Log& sink = log();
  const std::lock_guard lock(sink.mutex);
  const bool complaint = rte_log_cur_msg_loglevel() <= static_cast<int>(RTE_LOG_WARNING);
  if (sink.capturing > 0) {
    if (sink.text.size() < kLogBytesMax) sink.text.append(bytes, count);
    if (complaint && sink.complaints.size() < kLogBytesMax) sink.complaints.append(bytes, count);
  } else if (complaint) {
    std::fwrite(bytes, 1, count, stderr);
  }
  return static_cast<ssize_t>(count);
}

void capture_log() {
  static const bool opened = [] {
    FILE* stream = fopencookie(nullptr, "w", {.write = &write_log});
    if (stream == nullptr) return false;
    std::setvbuf(stream, nullptr, _IOLBF, 0);
    rte_openlog_stream(stream);
    return true;
  }();
  (void)opened;
}

/// While one exists, stdout leads nowhere: for one wrong argument the EAL prints its whole usage.
class MutedStdout {
 public:
  MutedStdout() {
    std::fflush(stdout);
    kept_ = dup(STDOUT_FILENO);
    const int nowhere = open("/dev/null", O_WRONLY | O_CLOEXEC);
    dup2(nowhere, STDOUT_FILENO);
    close(nowhere);
  }
  ~MutedStdout() {
    std::fflush(stdout);
    dup2(kept_, STDOUT_FILENO);
    close(kept_);
  }
  MutedStdout(const MutedStdout&) = delete;
  MutedStdout& operator=(const MutedStdout&) = delete;

 private:
  int kept_;
};

std::uint32_t eal_main_cpu = 0;  // Set once, before the EAL starts.

/// The caller's CPUs, followed by all others that its cpuset allows.
CpuList reachable_cpus() {
  const CpuList own = cpus_of_this_thread();
  CpuList cpus = own;
  (void)confine_this_thread(read_cpu_list("/sys/devices/system/cpu/online"));
  for (const std::uint32_t cpu : cpus_of_this_thread()) {
    if (!has_cpu(own, cpu)) cpus.push_back(cpu);
  }
  (void)confine_this_thread(own);
  return cpus;
}

std::mutex& control_mutex() {
  static auto* mutex = new std::mutex;  // Never destroyed: threads may outlive main().
  return *mutex;
}
bool eal_shut_down = false;  // Guarded by control_mutex().

bool sets_memory(const std::string& argument) {
  return argument.starts_with("-m") || argument.starts_with("--memory-size") ||
         argument.starts_with("--socket-mem") || argument.starts_with("--numa-mem");
}

std::int64_t number_in_file(const std::string& path, std::int64_t otherwise) {
  std::ifstream in(path);
  std::int64_t number = 0;
  return in >> number ? number : otherwise;
}

std::int64_t free_hugepages_mib(std::uint32_t node, const std::string& sys) {
  const std::string sizes = sys + "/devices/system/node/node" + std::to_string(node) + "/hugepages";
  std::int64_t free_mib = 0;
  for (const std::int64_t page_mib : {2, 32, 512, 1'024}) {
    const std::string pool = sizes + "/hugepages-" + std::to_string(page_mib * 1'024) + "kB";
    free_mib += page_mib * number_in_file(pool + "/free_hugepages", 0);
  }
  return free_mib;
}

/// The NUMA node of the first port, if it has enough free hugepages.
std::optional<std::uint32_t> port_node_with_room(const EalConfig& config, std::uint32_t memory_mib,
                                                 const std::string& sys) {
  if (!config.hugepages || config.pci_devices.empty()) return std::nullopt;
  const std::string address = device_name(canonical_device(config.pci_devices.front()));
  const std::int64_t read = number_in_file(sys + "/bus/pci/devices/" + address + "/numa_node", -1);
  if (read < 0 || read >= RTE_MAX_NUMA_NODES) return std::nullopt;
  const auto node = static_cast<std::uint32_t>(read);
  return free_hugepages_mib(node, sys) < memory_mib ? std::nullopt : std::optional(node);
}

/// With -m, DPDK would take the memory from the node of the first CPU.
std::vector<std::string> memory_arguments(const EalConfig& config, std::uint32_t memory_mib,
                                          const std::string& sys) {
  if (std::any_of(config.arguments.begin(), config.arguments.end(), sets_memory)) return {};
  const std::string amount = std::to_string(memory_mib);
  const std::optional<std::uint32_t> node = port_node_with_room(config, memory_mib, sys);
  if (!node) return {"-m", amount};
  std::string option = "--socket-mem=";
  for (std::uint32_t earlier = 0; earlier < *node; ++earlier) option += "0,";
  return {option + amount};
}

/// DPDK reports these on every start without shared files. Quoted, they would hide the real cause.
bool is_routine(const std::string& line) {
  return line.find("No legacy callbacks") != std::string::npos ||
         line.find("Failed to register mp action callback") != std::string::npos;
}

std::vector<std::string> distinct_lines(const std::string& text) {
  std::istringstream in(text);
  std::vector<std::string> lines;
  for (std::string line; std::getline(in, line);) {
    if (!line.empty() && !is_routine(line) &&
        std::find(lines.begin(), lines.end(), line) == lines.end()) {
      lines.push_back(line);
    }
  }
  return lines;
}

Error explain(const EalConfig& config, const std::vector<std::string>& arguments,
              const EalLog& said) {
  const std::string text = said.text();
  const auto mentions = [&](const char* words) { return text.find(words) != std::string::npos; };
  if (mentions("Cannot create lock on") || mentions("another primary process")) {
    return {"dpdk: another process runs with file prefix '" + config.file_prefix +
            "'; stop it, or choose another prefix with --file-prefix in 'eal'"};
  }
  if (mentions("Failed to create thread") || mentions("failed to create mp thread") ||
      mentions("Cannot init interrupt-handling thread")) {
    return {thread_refused("for DPDK", EAGAIN).message + said.quoted()};
  }
  if (mentions("unrecognized option") || mentions("invalid option") ||
      mentions("Invalid 'command line' arguments") || mentions("invalid parameters") ||
      mentions("unknown argument")) {
    std::string all;
    for (const std::string& argument : config.arguments) all += " " + argument;
    return {"dpdk: an EAL argument in" +
            (all.empty() ? " the built-in list" : " '" + all.substr(1) + "'") +
            " is not known to this DPDK release; correct 'eal' in the configuration ('dpdk-testpmd "
            "--help' lists the valid arguments)" +
            said.quoted()};
  }
  std::string all;
  for (const std::string& argument : arguments) all += " " + argument;
  return {"dpdk: the EAL failed to start (" + std::string(rte_strerror(rte_errno)) +
          "); its arguments were '" + all.substr(1) + "'" + said.quoted()};
}

}  // namespace

Result<std::uint32_t> choose_main_cpu(const EalConfig& config, std::uint32_t memory_mib,
                                      const CpuList& cpus, const std::string& sys) {
  const NumaNodes nodes = read_numa_nodes(sys);
  if (!config.hugepages || nodes.size() < 2) return cpus.front();
  const std::optional<std::uint32_t> of_port = port_node_with_room(config, memory_mib, sys);
  std::uint32_t best = 0;
  std::int64_t best_mib = 0;
  for (const std::uint32_t cpu : cpus) {
    const std::optional<std::uint32_t> node = numa_node_with(nodes, {cpu});
    if (!node) continue;
    if (node == of_port) return cpu;
    if (const std::int64_t mib = free_hugepages_mib(*node, sys); mib > best_mib) {
      best = cpu;
      best_mib = mib;
    }
  }
  if (best_mib != 0) return best;
  return Error{"hugepages: this process may run only on CPU " + to_cpu_list(cpus) +
               ", whose NUMA node has none free; reserve some there, or add CPUs of the port's "
               "node to its cpuset"};
}

std::vector<std::string> eal_arguments(const EalConfig& config, std::uint32_t memory_mib,
                                       std::uint32_t main_cpu, const std::string& sys) {
  std::vector<std::string> arguments = {"annulus", "--lcores=0@" + std::to_string(main_cpu)};
  const auto sets_prefix = [](const std::string& given) {
    return given.starts_with("--file-prefix");
  };
  if (std::none_of(config.arguments.begin(), config.arguments.end(), sets_prefix)) {
    arguments.push_back("--file-prefix=" + config.file_prefix);
  }
  const std::vector<std::string> memory = memory_arguments(config, memory_mib, sys);
  arguments.insert(arguments.end(), memory.begin(), memory.end());
  // Zero-copy memif needs all segments in one file. DPDK 25.11 refuses that without hugepages.
  constexpr bool kSingleFileWithoutHugepages = RTE_VERSION < RTE_VERSION_NUM(25, 11, 0, 0);
  if (config.hugepages ? config.in_memory : kSingleFileWithoutHugepages) {
    arguments.push_back("--single-file-segments");
  }
  if (!config.hugepages) arguments.push_back("--no-huge");  // which refuses --in-memory
  if (config.in_memory) arguments.push_back(config.hugepages ? "--in-memory" : "--no-shconf");
  if (config.pci_devices.empty()) arguments.push_back("--no-pci");
  for (const std::string& device : config.pci_devices) {
    arguments.insert(arguments.end(), {"-a", device});
  }
  arguments.insert(arguments.end(), config.arguments.begin(), config.arguments.end());
  return arguments;
}

ControlLock::ControlLock() : lock_(control_mutex()) {}

bool ControlLock::eal_running() const { return !eal_shut_down; }

void run_on_interrupt_thread(const std::function<void()>& work) {
  using Task = std::packaged_task<void()>;
  Task task(work);
  const std::future<void> done = task.get_future();
  // The task is moved out, because the caller's copy may be gone as soon as the work is done.
  const auto run = [](void* waiting) { Task(std::move(*static_cast<Task*>(waiting)))(); };
  if (rte_eal_alarm_set(1, run, &task) != 0) task();
  done.wait();
}

EalLog::EalLog() {
  capture_log();
  const std::lock_guard lock(log().mutex);
  if (log().capturing++ > 0) return;
  log().text.clear();
  log().complaints.clear();
}

EalLog::~EalLog() {
  const std::lock_guard lock(log().mutex);
  --log().capturing;
}

std::string EalLog::text() const {
  const std::lock_guard lock(log().mutex);
  return log().text;
}

std::string EalLog::quoted() const {
  constexpr std::size_t kComplaintsQuoted = 8;
  constexpr std::size_t kLastLinesQuoted = 4;
  const std::lock_guard lock(log().mutex);
  const std::vector<std::string> complaints = distinct_lines(log().complaints);
  const std::vector<std::string> all = distinct_lines(log().text);
  const auto lines =
      complaints.empty()
          ? std::span{all}.last(std::min(all.size(), kLastLinesQuoted))
          : std::span{complaints}.first(std::min(complaints.size(), kComplaintsQuoted));
  std::string quote;
  for (const std::string& line : lines) quote += (quote.empty() ? " (DPDK: " : "; ") + line;
  return quote.empty() ? quote : quote + ")";
}

Status start_eal(const EalConfig& config, std::uint32_t memory_mib) {
  static std::mutex mutex;
  static bool started = false;
  static bool failed = false;
  const std::lock_guard lock(mutex);
  if (started) return {};
  if (failed)
    return Error{"dpdk: the EAL has already failed to start, and a process can start it only once"};
  for (const std::string& device : config.pci_devices) {
    if (Status status = check_pci_device("/sys", device); !status) return status;
  }
  if (config.hugepages) {
    if (Status status = check_hugepages("/sys", memory_mib); !status) return status;
  }
  const Result<std::uint32_t> cpu = choose_main_cpu(config, memory_mib, reachable_cpus(), "/sys");
  if (!cpu) return cpu.error();
  eal_main_cpu = *cpu;
  // rte_eal_init() reorders the pointers and keeps the strings.
  static std::vector<std::string> arguments;
  arguments = eal_arguments(config, memory_mib, eal_main_cpu, "/sys");
  std::vector<char*> argv;
  for (std::string& argument : arguments) argv.push_back(argument.data());
  // DPDK gives its threads these CPUs without the main one, or that one if no other is left.
  const CpuList affinity = cpus_of_this_thread();
  const EalLog said;
  const int result = [&] {
    // Only the user's own arguments can be wrong. Without any, the program's stdout is left alone.
    std::optional<MutedStdout> muted;
    if (!config.arguments.empty()) muted.emplace();
    return rte_eal_init(static_cast<int>(argv.size()), argv.data());
  }();
  // The EAL binds its main thread to a CPU; which CPU a thread runs on is the core map's to say.
  (void)confine_this_thread(affinity);
  if (result < 0) {
    failed = true;
    return explain(config, arguments, said);
  }
  started = true;
  // rte_eal_cleanup() unmaps memory that the interrupt thread may still read (SIGSEGV in 22.11), so
  // it runs only if there are files to release. Ports are closed by their owners.
  static const bool has_files = !config.in_memory;
  std::atexit([] {
    const ControlLock control;
    eal_shut_down = true;
    if (has_files) rte_eal_cleanup();
  });
  return {};
}

bool built_with_dpdk() { return true; }

void register_dpdk_thread() {
  // Gives the thread an lcore id, and with it a cache in every pool; handed back at its end.
  struct Registration {
    Registration() : registered(rte_lcore_id() == LCORE_ID_ANY && rte_thread_register() == 0) {}
    ~Registration() {
      if (registered) rte_thread_unregister();
    }
    bool registered;
  };
  thread_local const Registration registration;
  (void)registration;
}

void register_control_thread() {
  // DPDK notes the NUMA node of a thread once, from the mask that it has when it registers.
  const CpuList affinity = cpus_of_this_thread();
  (void)pin_this_thread(eal_main_cpu);
  register_dpdk_thread();
  (void)confine_this_thread(affinity);
}

}  // namespace annulus::dataplane
