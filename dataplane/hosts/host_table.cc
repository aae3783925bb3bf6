#include "dataplane/hosts/host_table.h"

#include <cstdio>

#include "dataplane/hosts/host_id.h"

namespace annulus::dataplane {

HostTable& HostTable::instance() {
  // The resolver's threads use it until the process ends.
  static auto* const kTable = new HostTable;
  return *kTable;
}

NamedHost* HostTable::find_or_add(std::uint32_t id) {
  if (NamedHost* const host = find(id)) return host;
  CHECK(is_host_id(id));
  const std::lock_guard lock(mutex_);
  if (find(id) == nullptr && count_ < kHostsMax) {
    hosts_[count_].id = id;
    if (++count_ == kHostsMax) {
      std::fprintf(stderr,
                   "warning: this process knows %zu hosts, and learns no more until it restarts\n",
                   kHostsMax);
    }
  }
  return find(id);
}

Result<std::uint32_t> HostTable::add_name(const std::string& name) {
  NamedHost* const host = find_or_add(host_id_of(name));
  if (host == nullptr) {
    return Error{"a process can use at most " + std::to_string(kHostsMax) + " host names"};
  }
  const std::lock_guard lock(mutex_);
  if (!host->has_name) {
    host->text = name;
    host->has_name = true;
  }
  if (host->text == name) return host->id;
  return Error{"the hosts '" + name + "' and '" + host->text +
               "' have the same hash, so one of them needs another name"};
}

}  // namespace annulus::dataplane
