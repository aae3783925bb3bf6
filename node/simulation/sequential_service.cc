#include "node/simulation/sequential_service.h"

#include <algorithm>
#include <stdexcept>
#include <utility>

#include "node/simulation/run_history.h"
#include "services/entity/entity_protocol.h"
#include "statemachine/state_hash.h"

namespace annulus::tools {

using statemachine::Answer;
using statemachine::CommandStatus;
using statemachine::quote_bytes;

ServiceFactory simulated_services(const ServiceMaker& maker, const SimulationOptions& options) {
  return services_of({maker}, std::uint64_t{options.memory_mb} << 20U);
}

bool is_read_only(const statemachine::Service& service, const std::string& body) {
  statemachine::Footprint footprint;
  service.footprint(std::as_bytes(std::span(body)), footprint);
  return std::ranges::none_of(footprint.accesses(), &statemachine::Access::write);
}

std::uint64_t recomputed_hash(const statemachine::Service& service) {
  std::vector<statemachine::ContentHash> hashes(service.key_classes());
  service.recompute_hashes(hashes);
  return statemachine::fold_hashes(0, hashes);
}

std::string quote_answer(const Answer& answer) {
  return quote_bytes(answer.bytes) + " (" + to_string(answer.status) + ")";
}

SequentialService::SequentialService(const ServiceMaker& maker, const SimulationOptions& options)
    : has_entities_(maker.has_entities),
      service_(std::move(simulated_services(maker, options)()[kSimulatedService])) {}

Answer SequentialService::execute(const std::string& body, bool is_read, std::uint8_t timer_flags) {
  using statemachine::kLongReplyBytesMax;
  statemachine::CommandHeader header{};
  header.bytes = static_cast<std::uint32_t>(body.size());
  header.service = kSimulatedService;
  header.flags = timer_flags;
  if (is_read) header.flags = statemachine::kReadOnly;
  const statemachine::Command command{&header, std::as_bytes(std::span(body))};
  statemachine::Replies::Entry entry{};
  statemachine::Replies replies({reply_memory_.get(), kLongReplyBytesMax}, {&entry, 1},
                                kLongReplyBytesMax);
  replies.set_versions(consensus::kNewestLevel, version_);
  // Without an instance the service would take this for a replay, and count no timers.
  replies.set_origin(1, nullptr);
  service_->execute({&command, 1}, replies);
  CHECK(replies.count() == 1);

  const auto* const reply = reinterpret_cast<const char*>(replies.bytes(entry).data());
  Answer answer{entry.status, std::string(reply, entry.bytes)};
  if (!is_read && !is_request(body)) writes_.push_back({body, answer.status, answer.bytes});
  return answer;
}

std::string SequentialService::describe(const std::string& body, bool is_read) const {
  const std::string write = "write " + std::to_string(writes_.size());
  if (is_request(body)) return "on_timer() after " + write;
  return is_read ? "the read " + quote_bytes(body) + " after " + write
                 : write + " (" + quote_bytes(body) + ")";
}

bool SequentialService::is_request(const std::string& body) const {
  return has_entities_ && statemachine::entity::is_request(body);
}

std::uint64_t SequentialService::hash() const {
  std::vector<statemachine::ContentHash> hashes(service_->key_classes());
  service_->hashes(hashes);
  return statemachine::fold_hashes(0, hashes);
}

std::string SequentialService::read(const std::string& command) {
  if (!is_read_only(*service_, command)) {
    throw std::invalid_argument("read() was given " + quote_bytes(command) + ", which may write");
  }
  Answer answer = execute(command, true);
  if (answer.status != CommandStatus::kOk && answer.status != CommandStatus::kNotFound) {
    throw std::runtime_error(quote_bytes(command) + " is answered with " + quote_answer(answer));
  }
  return std::move(answer.bytes);
}

std::vector<std::string> SequentialService::events(std::string_view entity) {
  namespace protocol = statemachine::entity;
  if (!has_entities_) throw std::invalid_argument("only an EntityService has events");
  std::vector<std::string> found;
  for (protocol::EventCursor cursor = protocol::kOldestEvent;;) {
    const std::string reply = read(protocol::read_events_request(entity, cursor, 1'000));
    const auto page = protocol::decode_events(reply);
    CHECK(page.has_value());
    for (const auto& event : page->events) found.emplace_back(event.bytes);
    if (!page->has_more) return found;
    cursor = page->next;
  }
}

}  // namespace annulus::tools
