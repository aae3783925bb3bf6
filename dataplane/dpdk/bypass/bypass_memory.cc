#include "dataplane/dpdk/bypass/bypass_memory.h"

#include <sys/shm.h>
#include <unistd.h>

#include <fstream>

#include "dataplane/random_epoch.h"

namespace annulus::dataplane {
namespace {

/// The file holds the id of the memory and its token. Another layout needs another name.
std::string bypass_offer_path(const std::string& directory) { return directory + "/bypass2"; }

}  // namespace

std::unique_ptr<BypassMemory> BypassMemory::map(int id) {
  void* const start = shmat(id, nullptr, 0);
  if (reinterpret_cast<std::intptr_t>(start) == -1) return nullptr;
  return std::unique_ptr<BypassMemory>(new BypassMemory(static_cast<std::byte*>(start)));
}

// A mapped file would be written to its disk, and one in /dev/shm would outlive a killed hub. Linux
// lets processes attach a removed System V segment for as long as one of them has it.
std::unique_ptr<BypassMemory> BypassMemory::create(const std::string& directory,
                                                   std::uint32_t ports,
                                                   std::uint32_t frame_bytes_max) {
  CHECK(ports <= kPortsMax && frame_bytes_max <= UINT16_MAX);
  const std::string path = bypass_offer_path(directory);
  unlink(path.c_str());
  const std::uint32_t slot_bytes = (frame_bytes_max + 63) / 64 * 64;
  const int id = shmget(IPC_PRIVATE, total_bytes(ports, slot_bytes), SHM_NORESERVE | 0600);
  if (id < 0) return nullptr;
  std::unique_ptr<BypassMemory> memory = map(id);
  shmctl(id, IPC_RMID, nullptr);
  if (memory == nullptr) return nullptr;
  Header& header = memory->header();
  header.token = random_epoch();
  header.ports = memory->ports_ = ports;
  header.slot_bytes = memory->slot_bytes_ = slot_bytes;
  memory->ringer_ = DoorbellRinger(directory, ports);
  memory->offer_path_ = path;
  std::ofstream(path) << id << ' ' << header.token << '\n';
  return memory;
}

std::unique_ptr<BypassMemory> BypassMemory::attach(const std::string& directory) {
  int id = -1;
  std::uint64_t token = 0;
  shmid_ds status{};
  if (!(std::ifstream(bypass_offer_path(directory)) >> id >> token) ||
      shmctl(id, IPC_STAT, &status) != 0 || status.shm_segsz < sizeof(Header)) {
    return nullptr;
  }
  std::unique_ptr<BypassMemory> memory = map(id);
  if (memory == nullptr) return nullptr;
  const Header& header = memory->header();
  memory->ports_ = header.ports;
  memory->slot_bytes_ = header.slot_bytes;
  const bool is_offered = header.token == token && memory->ports_ <= kPortsMax &&
                          status.shm_segsz == total_bytes(memory->ports_, memory->slot_bytes_);
  if (!is_offered) return nullptr;
  memory->ringer_ = DoorbellRinger(directory, memory->ports_);
  return memory;
}

void BypassMemory::wake(std::uint32_t number) const {
  std::atomic<bool>& wants_wake = port(number).wants_wake;
  std::atomic_thread_fence(std::memory_order_seq_cst);
  if (wants_wake.load(std::memory_order_relaxed) && wants_wake.exchange(false)) {
    ringer_.ring(number);
  }
}

void BypassMemory::set_route(const MacAddress& to, Ports ports) {
  for (Route& route : routes()) {
    if (route.to != to) continue;
    if (route.ports != ports) route.ports = ports;
    return;
  }
  Header& shared = header();
  if (shared.route_count == shared.routes.size()) return;
  Route& route = shared.routes[shared.route_count];
  route.to = to;
  route.ports = ports;
  ++shared.route_count;
}

BypassMemory::~BypassMemory() {
  if (!offer_path_.empty()) unlink(offer_path_.c_str());
  shmdt(start_);
}

}  // namespace annulus::dataplane
