// `annulus doctor` reads a running server's files in /proc, whose text differs between kernels.
// Here each of them holds the input, behind a beginning that the fuzzer would seldom find.
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "dataplane/result.h"
#include "tools/cli/doctor/placement.h"

namespace {

/// The files of a machine with two NUMA nodes, whose process 70 has a worker.
class FuzzedMachine {
 public:
  FuzzedMachine() {
    put("sys/devices/system/node/has_cpu", "0-1");
    put("sys/devices/system/node/node0/cpulist", "0-3");
    put("sys/devices/system/node/node1/cpulist", "4-7");
    put_thread("71", "worker2", "5", "5");
  }
  FuzzedMachine(const FuzzedMachine&) = delete;
  FuzzedMachine& operator=(const FuzzedMachine&) = delete;
  ~FuzzedMachine() { std::filesystem::remove_all(root_); }

  void check(const std::string& text) const {
    put_thread("72", "sender", "6", text);
    put_thread("73", text, text, "0-4");
    put("proc/70/numa_maps", "7f10 prefer:1 anon=9 " + text);
    const annulus::doctor::Machine machine{.sys = root_ / "sys", .proc = root_ / "proc"};
    CHECK(annulus::doctor::check_placement(machine, {"server1", 70, {4, 5, 6, 7}}).size() >= 3);
  }

 private:
  void put(const std::string& name, const std::string& text) const {
    std::filesystem::create_directories((root_ / name).parent_path());
    std::ofstream(root_ / name) << text;
  }
  void put_thread(const std::string& id, const std::string& name, const std::string& cpu,
                  const std::string& allowed) const {
    std::string stat = id + " (" + name + ") R ";
    for (int field = 4; field < 39; ++field) stat += "9 ";
    const std::string task = "proc/70/task/" + id;
    put(task + "/comm", name);
    put(task + "/stat", stat + cpu);
    put(task + "/status", "Cpus_allowed_list:\t" + allowed);
  }

  std::filesystem::path root_ =
      std::filesystem::temp_directory_path() / ("annulus-fuzz-" + std::to_string(getpid()));
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static const FuzzedMachine kMachine;
  kMachine.check(std::string(data, data + size));
  return 0;
}
