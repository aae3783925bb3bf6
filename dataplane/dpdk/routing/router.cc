#include "dataplane/dpdk/routing/router.h"

#include <arpa/inet.h>

#include <algorithm>
#include <charconv>

#include "dataplane/hosts/host_id.h"

namespace annulus::dataplane {

Result<Router> parse_router(const std::string& text) {
  const std::size_t slash = std::min(text.find('/'), text.size());
  const char* const end = text.data() + text.size();
  std::uint32_t bits = 0;
  in_addr address{};
  if (slash == text.size() || std::from_chars(text.data() + slash + 1, end, bits).ptr != end ||
      bits < 1 || bits > 31 || inet_pton(AF_INET, text.substr(0, slash).c_str(), &address) != 1) {
    return Error{"'" + text +
                 "' in 'routers' is not a router; write its IPv4 address and the prefix length of "
                 "its subnet, from 1 to 31, such as \"10.0.1.1/24\""};
  }
  return Router{ntohl(address.s_addr), ~std::uint32_t{0} << (32 - bits)};
}

Result<Router> router_for(std::span<const std::string> routers, std::uint32_t address) {
  for (const std::string& text : routers) {
    Result<Router> router = parse_router(text);
    if (!router || (router->is_in_subnet(address) && router->address != address)) return router;
  }
  if (routers.empty()) return Router{};
  return Error{"'routers' has no router for the address " + host_text(address) +
               "; add the one of its subnet"};
}

}  // namespace annulus::dataplane
