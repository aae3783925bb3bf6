#include "proxy/features/sentinel/sentinel_events.h"

#include <utility>

#include "dataplane/hosts/host_id.h"

namespace annulus::proxy {

std::vector<SentinelEvents::Event> SentinelEvents::take(bool is_connected) {
  std::vector<Event> events;
  const Entry* const master = directory_.master();
  if (master_ == nullptr) master_ = master;
  if (master_ == nullptr) return events;
  // Spread clients may be on any proxy, so every failure is a switch. A proxy that may itself be
  // cut off must not call them.
  const bool announces_failures = options_.spreads_clients && master != nullptr &&
                                  (is_connected || master != &directory_.self());
  for (const Entry& entry : directory_.all()) {
    if (!announced_.contains(&entry) && &entry != master_)
      events.push_back({"+slave", describe(entry, *master_)});
    Announced& announced = announced_[&entry];
    if (std::exchange(announced.is_up, entry.is_up) != entry.is_up) {
      events.push_back({entry.is_up ? "-sdown" : "+sdown", describe(entry, *master_)});
    }
    announced.may_have_clients |= entry.is_up;
    if (announces_failures && !entry.is_up && std::exchange(announced.may_have_clients, false)) {
      add_switch(entry, *master, events);
    }
  }
  if (master != nullptr && master != master_) {
    if (!options_.spreads_clients) add_switch(*master_, *master, events);
    master_ = master;
  }
  return events;
}

std::string SentinelEvents::describe(const Entry& entry, const Entry& master) const {
  const std::string of_master = options_.master_name + " " + master.proxy.redis_address(' ');
  if (&entry == &master) return "master " + of_master;
  return "slave " + dataplane::with_port(entry.proxy.host, entry.proxy.redis_port) + " " +
         entry.proxy.redis_address(' ') + " @ " + of_master;
}

void SentinelEvents::add_switch(const Entry& from, const Entry& to,
                                std::vector<Event>& events) const {
  if (!from.is_up) events.push_back({"+odown", describe(from, from) + " #quorum 1/1"});
  const bool follows_outage =
      !from.is_up && &from != &directory_.self() && !options_.spreads_clients;
  events.push_back({kSwitchChannel,
                    options_.master_name + " " + from.proxy.redis_address(' ') + " " +
                        to.proxy.redis_address(' '),
                    follows_outage});
  // node-redis does not receive +switch-master, so only this tells it of a planned switch.
  events.push_back({"+slave", describe(from, to)});
}

}  // namespace annulus::proxy
