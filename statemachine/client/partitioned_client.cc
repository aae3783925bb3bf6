#include "statemachine/partitioned_client.h"

namespace annulus::statemachine {

PartitionedClient::PartitionedClient(const ClientOptions& options,
                                     const consensus::Configuration& configuration,
                                     dataplane::Transport& transport, CompletionSink& sink)
    : map_(options.map != nullptr && options.map->partitions() > 1 ? options.map.get() : nullptr),
      has_slices_(map_ != nullptr && map_->layout().has_slices()),
      client_(
          *lanes_.emplace_back(std::make_unique<Client>(options, configuration, transport, sink))) {
}

dataplane::PollResult PartitionedClient::poll(Nanos now, std::uint32_t budget) {
  const dataplane::PollResult result = client_.poll(now, budget);
  has_places_ = client_.has_places();
  return result;
}

}  // namespace annulus::statemachine
