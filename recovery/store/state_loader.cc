#include "recovery/store/state_loader.h"

namespace annulus::recovery {

void StateLoader::begin(const CheckpointHead& head) {
  state_.clear();
  old_.reset();
  if (head.version <= kImportedVersionLast) old_.emplace(state_, head, partitions_);
}

Status StateLoader::add(const CheckpointSegment& segment, std::span<const std::byte> bytes) {
  return old_ ? old_->add(segment, bytes) : state_.install(segment.service, bytes);
}

Status StateLoader::end() {
  if (old_) return old_->end();
  for (std::uint32_t service = 0; service < state_.count(); ++service) {
    if (Status adopted = state_.adopt(service); !adopted) return adopted;
  }
  return {};
}

void StateLoader::give_up() {
  old_.reset();
  state_.make_empty();
}

}  // namespace annulus::recovery
