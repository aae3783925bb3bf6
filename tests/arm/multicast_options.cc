// qemu-user mishandles some socket options of the UDP transport, so emulated programs preload this.
// Without the two that it does not know, multicast still uses the interface that the sender is
// bound to, but a socket hears a group that it has left while another on the machine is a member.
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>

/// Programs that the emulated one starts are the machine's own, and cannot load this library.
[[gnu::constructor]] static void hide_from_children() { unsetenv("LD_PRELOAD"); }

int setsockopt(int socket, int level, int name, const void* value, socklen_t bytes) noexcept {
  const bool is_ip = level == IPPROTO_IP;
  // It garbles the index at the end of an ip_mreqn. The address before that names the interface
  // too.
  if (is_ip && (name == IP_ADD_MEMBERSHIP || name == IP_DROP_MEMBERSHIP)) bytes = sizeof(ip_mreq);
  if (syscall(SYS_setsockopt, socket, level, name, value, bytes) == 0) return 0;
  const bool is_unknown = is_ip && (name == IP_MULTICAST_IF || name == IP_MULTICAST_ALL);
  return is_unknown && errno == ENOPROTOOPT ? 0 : -1;
}
