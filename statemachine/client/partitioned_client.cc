#include "statemachine/partitioned_client.h"

#include <algorithm>

#include "dataplane/random_epoch.h"
#include "statemachine/client/lane_transports.h"

namespace annulus::statemachine {

PartitionedClient::PartitionedClient(const ClientOptions& options,
                                     const consensus::Configuration& configuration,
                                     dataplane::Transport& transport, CompletionSink& sink)
    : map_(options.map != nullptr && options.map->partitions() > 1 ? options.map.get() : nullptr) {
  if (map_ == nullptr) {
    lanes_.push_back(std::make_unique<Client>(options, configuration, transport, sink));
    return;
  }
  const std::uint32_t partitions = map_->partitions();
  std::vector<std::uint64_t> epochs(partitions + 1);
  std::ranges::generate(epochs, dataplane::random_epoch);
  if (options.epoch != 0) epochs[0] = options.epoch;
  transports_ = std::make_unique<LaneTransports>(transport, epochs);
  for (std::uint32_t i = 0; i <= partitions; ++i) {
    ClientOptions its = options;
    its.epoch = epochs[i];
    if (i < partitions) its.partitions = consensus::PartitionMask{std::uint64_t{1} << i};
    lanes_.push_back(std::make_unique<Client>(its, configuration, transports_->lane(i), sink));
  }
}

PartitionedClient::~PartitionedClient() = default;

Result<SessionHandle> PartitionedClient::open_session(std::uint32_t window,
                                                      std::uint32_t reply_bytes) {
  if (map_ == nullptr) return lanes_[0]->open_session(window, reply_bytes);
  Handles handles;
  for (const auto& lane : lanes_) {
    auto opened = lane->open_session(window, reply_bytes);
    if (!opened) {
      for (std::size_t i = 0; i < handles.size(); ++i) lanes_[i]->close_session(handles[i], 0);
      return opened.error();
    }
    handles.push_back(*opened);
  }
  auto place = std::ranges::find_if(sessions_, [](const Handles& each) { return each.empty(); });
  if (place == sessions_.end()) place = sessions_.emplace(place);
  *place = std::move(handles);
  return SessionHandle{static_cast<std::uint32_t>(place - sessions_.begin())};
}

/// What it is in all lanes, or else in the first where it is not ready.
SessionState PartitionedClient::session_state(SessionHandle session) const {
  if (map_ == nullptr) return lanes_[0]->session_state(session);
  const auto index = static_cast<std::uint32_t>(session);
  if (index >= sessions_.size() || sessions_[index].empty()) return SessionState::kClosed;
  SessionState all = SessionState::kReady;
  for (std::size_t i = 0; i < lanes_.size(); ++i) {
    const SessionState state = lanes_[i]->session_state(sessions_[index][i]);
    if (state == SessionState::kReady) continue;
    if (state != SessionState::kOpening) return state;
    all = state;
  }
  return all;
}

void PartitionedClient::close_session(SessionHandle session, Nanos now) {
  if (map_ == nullptr) return lanes_[0]->close_session(session, now);
  const auto index = static_cast<std::uint32_t>(session);
  if (index >= sessions_.size()) return;
  Handles& handles = sessions_[index];
  for (std::size_t i = 0; i < handles.size(); ++i) lanes_[i]->close_session(handles[i], now);
  handles.clear();
}

SubmitOutcome PartitionedClient::submit(std::uint32_t place, SessionHandle session,
                                        std::uint8_t service, std::uint8_t flags,
                                        std::uint32_t body_bytes, std::uint64_t tag, Nanos now,
                                        std::span<std::byte>& body, Nanos deadline,
                                        std::uint32_t stream) {
  if (map_ != nullptr) {
    const auto index = static_cast<std::uint32_t>(session);
    if (index >= sessions_.size() || sessions_[index].empty()) {
      return SubmitOutcome::kSessionNotReady;
    }
    session = sessions_[index][place_of(place)];
  }
  return lane(place).submit(session, service, flags, body_bytes, tag, now, body, deadline, stream);
}

bool PartitionedClient::holds_back_write(std::uint32_t place, SessionHandle session,
                                         std::uint32_t stream) {
  const auto index = static_cast<std::uint32_t>(session);
  if (index < sessions_.size() && !sessions_[index].empty()) {
    session = sessions_[index][place_of(place)];
  }
  return lane(place).holds_back_write(session, stream);
}

dataplane::PollResult PartitionedClient::poll(Nanos now, std::uint32_t budget) {
  dataplane::PollResult all{0, kNever};
  for (const auto& lane : lanes_) {
    const dataplane::PollResult one = lane->poll(now, budget);
    all.work += one.work;
    all.deadline = std::min(all.deadline, one.deadline);
  }
  if (transports_ != nullptr && transports_->any_waiting()) all.deadline = now;
  return all;
}

void PartitionedClient::touch_memory() {
  if (map_ == nullptr) lanes_[0]->touch_memory();
}

std::uint32_t PartitionedClient::outstanding() const {
  std::uint32_t sum = 0;
  for (const auto& lane : lanes_) sum += lane->outstanding();
  return sum;
}

}  // namespace annulus::statemachine
