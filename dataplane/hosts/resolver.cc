#include "dataplane/hosts/resolver.h"

#include <netdb.h>
#include <netinet/in.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <cstdio>
#include <map>
#include <set>
#include <utility>
#include <vector>

#include "dataplane/hosts/host_id.h"
#include "dataplane/threads.h"
#include "dataplane/udp/udp_socket.h"

namespace annulus::dataplane {
namespace {

using Addresses = std::vector<std::uint32_t>;

Result<Addresses> look_up(const std::string& name) {
  const addrinfo wanted{.ai_family = AF_INET, .ai_socktype = SOCK_DGRAM};
  addrinfo* found = nullptr;
  if (const int error = getaddrinfo(name.c_str(), nullptr, &wanted, &found); error != 0) {
    return Error{gai_strerror(error)};
  }
  Addresses addresses;
  for (const addrinfo* each = found; each != nullptr; each = each->ai_next) {
    const std::uint32_t address =
        ntohl(reinterpret_cast<const sockaddr_in*>(each->ai_addr)->sin_addr.s_addr);
    if (address > kHostIdLast && !Endpoint{address}.multicast()) addresses.push_back(address);
  }
  freeaddrinfo(found);
  if (addresses.empty()) return Error{"its address is not that of a machine"};
  if (!std::ranges::all_of(addresses, is_loopback)) std::erase_if(addresses, is_loopback);
  return addresses;
}

Error unresolved(std::uint32_t id, const Error& cause) {
  return {"cannot resolve '" + host_text(id) + "' to an IPv4 address (" + cause.message +
          "); check the name, and DNS or /etc/hosts"};
}

/// If a name has several addresses, it prefers the one the host sends from, then the one in use.
std::uint32_t choose_address(NamedHost& host, const Addresses& addresses) {
  for (const std::uint32_t known : {host.heard_from.exchange(0), host.address.load()}) {
    if (std::ranges::count(addresses, known) != 0) return known;
  }
  const auto own = std::ranges::find_if(addresses, is_own_address);
  return own != addresses.end() ? *own : addresses.front();
}

void warn_of_ignored_source(const NamedHost& host, std::uint32_t source) {
  std::fprintf(stderr,
               "warning: packets of '%s' from %s are ignored, because the name resolves to %s; "
               "correct DNS or /etc/hosts, or stop the process at the wrong address\n",
               host.text.c_str(), host_text(source).c_str(), host_text(host.address).c_str());
}

class Resolver {
 public:
  static Resolver& instance() {
    static auto* const kResolver = new Resolver;
    return *kResolver;
  }

  /// Starts the host's thread unless it runs already.
  void watch(NamedHost& host) {
    host.is_used = true;
    if (host.is_watched.exchange(true)) return;
    std::thread thread;
    const Status started = start_background_thread(thread, "resolver", "to look up " + host.text,
                                                   [this, &host] { run(host); });
    if (started) return thread.detach();
    std::fprintf(stderr, "warning: %s\n", started.error().message.c_str());
    publish(host, started.error());
  }

  Result<std::uint32_t> resolve(std::uint32_t id) {
    if (!start(id)) return Error{"the name of host " + host_text(id) + " is not known here"};
    std::unique_lock lock(mutex_);
    wait_for(id, std::chrono::seconds(10), lock);
    const NamedHost* const host = HostTable::instance().find(id);
    CHECK(host != nullptr);
    if (const std::uint32_t address = host->address) return address;
    return unresolved(id, addresses_of(id).error());
  }

  void resolve_nodes(std::span<const std::uint32_t> hosts) {
    std::unique_lock lock(mutex_);
    nodes_.insert(hosts.begin(), hosts.end());
    update_table();
    lock.unlock();
    Addresses names(hosts.begin(), hosts.end());
    std::erase_if(names, [this](std::uint32_t id) { return !start(id); });
    lock.lock();
    for (const std::uint32_t id : names) wait_for(id, std::chrono::seconds(2), lock);
  }

 private:
  struct Lookup {
    std::chrono::steady_clock::time_point started_at = std::chrono::steady_clock::now();
    bool is_answered = false;
    Result<Addresses> result = Error{"the lookup has not returned yet"};
  };

  /// Returns false if `id` does not stand for a name.
  bool start(std::uint32_t id) {
    NamedHost* const host = HostTable::instance().find(id);
    if (host == nullptr || !is_host_name(host->name())) return false;
    watch(*host);
    const std::lock_guard lock(mutex_);
    lookups_.try_emplace(id);
    return true;
  }

  void wait_for(std::uint32_t id, std::chrono::seconds timeout,
                std::unique_lock<std::mutex>& lock) {
    const Lookup& lookup = lookups_[id];
    answered_.wait_until(lock, lookup.started_at + timeout, [&] { return lookup.is_answered; });
  }

  [[noreturn]] void run(NamedHost& host) {
    bool has_failed = false;
    std::uint32_t ignored = 0;
    for (std::uint32_t reported = 0;; std::this_thread::sleep_for(std::chrono::seconds(1))) {
      if (!host.is_used.exchange(false)) continue;
      const Result<Addresses> result = look_up(host.text);
      const bool had_failed = std::exchange(has_failed, !result);
      if (has_failed && !had_failed) {
        std::fprintf(stderr, "warning: %s\n", unresolved(host.id, result.error()).message.c_str());
      }
      const std::uint32_t source = host.heard_from;
      publish(host, result);
      if (!host.resolves) continue;
      if (source != 0 && source != host.address && std::exchange(ignored, source) != source) {
        warn_of_ignored_source(host, source);
      }
      const std::uint32_t before = std::exchange(reported, host.address.load());
      if (!had_failed && (before == 0 || before == reported)) continue;
      std::fprintf(stderr, "%s is now at %s\n", host.text.c_str(), host_text(reported).c_str());
    }
  }

  void publish(const NamedHost& host, const Result<Addresses>& result) {
    const std::lock_guard lock(mutex_);
    Lookup& lookup = lookups_[host.id];
    lookup.is_answered = true;
    lookup.result = result;
    update_table();
    answered_.notify_all();
  }

  /// A host keeps its address when a lookup fails, so a cluster outlasts an outage of DNS.
  void update_table() {
    for (const auto& entry : lookups_) {
      NamedHost& host = *HostTable::instance().find(entry.first);
      const Result<Addresses> addresses = addresses_of(host.id);
      host.resolves = addresses.ok();
      if (addresses) host.address = choose_address(host, *addresses);
    }
  }

  Result<Addresses> addresses_of(std::uint32_t id) const {
    constexpr std::uint32_t kDebianOwnAddress = 0x7f00'0101;
    const Result<Addresses>& result = lookups_.at(id).result;
    if (!result || !nodes_.contains(id) || nodes_.size() == 1 || is_loopback(id)) return result;
    if (result->front() != kLoopback && result->front() != kDebianOwnAddress) return result;
    bool has_local_peer = false;
    for (std::uint32_t peer : nodes_) {
      if (is_host_id(peer)) {
        const auto lookup = lookups_.find(peer);
        if (peer == id || lookup == lookups_.end() || !lookup->second.result) continue;
        peer = lookup->second.result->front();
      }
      if (is_loopback(peer)) {
        has_local_peer = true;
      } else if (const Result<Endpoint> source = source_towards({peer, 1})) {
        return Addresses{source->address};
      }
    }
    if (has_local_peer) return result;
    return Error{"it has only a loopback address here, and no other server can be located"};
  }

  std::mutex mutex_;  // It guards the members below, and is never held during a lookup.
  std::condition_variable answered_;
  std::map<std::uint32_t, Lookup> lookups_;
  std::set<std::uint32_t> nodes_;
};

}  // namespace

std::uint32_t current_address(NamedHost& host) {
  if (!host.is_used && is_host_name(host.name())) Resolver::instance().watch(host);
  return host.address;
}

Result<Endpoint> resolve(const Endpoint& endpoint) {
  if (!is_host_id(endpoint.address) || is_ipv6(endpoint.address)) return endpoint;
  const Result<std::uint32_t> address = Resolver::instance().resolve(endpoint.address);
  if (!address) return address.error();
  return Endpoint{*address, endpoint.port};
}

void resolve_nodes(std::span<const std::uint32_t> hosts) {
  if (std::ranges::any_of(hosts, is_host_id)) Resolver::instance().resolve_nodes(hosts);
}

}  // namespace annulus::dataplane
