#include "perf/bench/harness/udp_loss.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/udp.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <string>

namespace annulus::bench {
namespace {

Error system_error(const std::string& what) { return {what + ": " + std::strerror(errno)}; }

/// The local port of an IPv4 UDP socket; 0 for any other descriptor.
std::uint16_t udp_port_of(int descriptor) {
  int protocol = 0;
  socklen_t length = sizeof protocol;
  if (getsockopt(descriptor, SOL_SOCKET, SO_PROTOCOL, &protocol, &length) != 0) return 0;
  sockaddr_in address{};
  length = sizeof address;
  if (getsockname(descriptor, reinterpret_cast<sockaddr*>(&address), &length) != 0) return 0;
  return protocol == IPPROTO_UDP && address.sin_family == AF_INET ? ntohs(address.sin_port) : 0;
}

/// The socket's filter, or one that accepts everything if it has none.
annulus::Result<std::vector<sock_filter>> filter_of(int descriptor) {
  std::vector<sock_filter> filter(BPF_MAXINSNS);
  socklen_t instructions = BPF_MAXINSNS;  // This option counts instructions, not bytes.
  if (getsockopt(descriptor, SOL_SOCKET, SO_GET_FILTER, filter.data(), &instructions) != 0) {
    return system_error("cannot read a socket's filter");
  }
  filter.resize(instructions);
  if (filter.empty()) filter.push_back(BPF_STMT(BPF_RET | BPF_K, UINT32_MAX));
  return filter;
}

/// Instructions that drop a packet at random unless it comes from one of `spared_ports`. The
/// packets that they let pass continue with whatever is appended.
std::vector<sock_filter> random_drop(double probability,
                                     const std::vector<std::uint16_t>& spared_ports) {
  constexpr std::size_t kDropInstructions = 3;
  std::vector<sock_filter> program;
  program.push_back(BPF_STMT(BPF_LD | BPF_H | BPF_ABS, 0));  // the source port
  std::size_t remaining = spared_ports.size() + kDropInstructions;
  for (const std::uint16_t port : spared_ports) {
    const auto to_end = static_cast<std::uint8_t>(--remaining);
    program.push_back(BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, port, to_end, 0));
  }
  constexpr auto kRandomWord = static_cast<std::uint32_t>(SKF_AD_OFF + SKF_AD_RANDOM);
  const auto threshold = static_cast<std::uint32_t>(probability * UINT32_MAX);
  program.push_back(BPF_STMT(BPF_LD | BPF_W | BPF_ABS, kRandomWord));
  program.push_back(BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, threshold, 1, 0));
  program.push_back(BPF_STMT(BPF_RET | BPF_K, 0));
  return program;
}

}  // namespace

annulus::Result<UdpLoss> UdpLoss::attach(std::vector<pid_t> processes) {
  // This process comes first: afterwards it holds the others' sockets, which are not its own.
  std::partition(processes.begin(), processes.end(),
                 [](pid_t process) { return process == getpid(); });
  UdpLoss loss;
  for (const pid_t process : processes) {
    if (Status attached = loss.attach_process(process); !attached) return attached.error();
  }
  return loss;
}

Status UdpLoss::attach_process(pid_t process) {
  const std::string name = "process " + std::to_string(process);
  const dataplane::Descriptor handle(static_cast<int>(syscall(SYS_pidfd_open, process, 0)));
  if (handle.get() < 0) return system_error("pidfd_open of " + name);
  // Listed before any is copied, since the copies appear in the list if the process is this one.
  std::vector<int> numbers;
  std::error_code failure;
  const std::string listing = "/proc/" + std::to_string(process) + "/fd";
  for (const auto& entry : std::filesystem::directory_iterator(listing, failure)) {
    if (entry.is_socket(failure)) numbers.push_back(std::stoi(entry.path().filename()));
  }
  const std::size_t first = sockets_.size();
  std::vector<std::uint16_t> ports;
  for (const int number : numbers) {
    dataplane::Descriptor copy(static_cast<int>(syscall(SYS_pidfd_getfd, handle.get(), number, 0)));
    if (copy.get() < 0 && errno == EBADF) continue;  // It was closed meanwhile.
    if (copy.get() < 0) return system_error("pidfd_getfd of " + name);
    const std::uint16_t port = udp_port_of(copy.get());
    if (port == 0) continue;
    auto filter = filter_of(copy.get());
    if (!filter) return filter.error();
    ports.push_back(port);
    sockets_.push_back({std::move(copy), std::move(filter).value(), {}});
  }
  if (ports.empty()) return Error{listing + " shows no UDP socket"};
  for (std::size_t i = first; i < sockets_.size(); ++i) sockets_[i].ports_of_process = ports;
  return {};
}

Status UdpLoss::set(double probability) const {
  for (const Socket& socket : sockets_) {
    // Packets between the nodes of one server are spared, because they cross no network.
    std::vector<sock_filter> program = random_drop(probability, socket.ports_of_process);
    program.insert(program.end(), socket.original_filter.begin(), socket.original_filter.end());
    const sock_fprog filter{static_cast<unsigned short>(program.size()), program.data()};
    const int descriptor = socket.descriptor.get();
    const int off = 0;
    if (setsockopt(descriptor, IPPROTO_UDP, UDP_GRO, &off, sizeof off) != 0) {
      return system_error("cannot turn UDP_GRO off");
    }
    if (setsockopt(descriptor, SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter) != 0) {
      return system_error("cannot attach the filter that drops packets");
    }
  }
  return {};
}

}  // namespace annulus::bench
