#include "statemachine/client/reply_assembly.h"

namespace annulus::statemachine {

bool ReplyAssembly::Stream::is_of(const consensus::Reply& message,
                                  const consensus::Fragment& cut) const {
  const bool same =
      key == message.stamp.stream_key() && number == message.stream && bytes == message.bytes;
  return !fragments.complete() && value == consensus::from_wire(message.value) && same &&
         fragments.is_cut_as(cut.count, cut.bytes);
}

ReplyAssembly::Outcome ReplyAssembly::add(const consensus::Reply& message,
                                          const dataplane::Slice& payload,
                                          dataplane::Slice& stream) {
  const consensus::Fragment fragment = consensus::from_wire(message.fragment);
  if (fragment.count > kFragmentsMax) return Outcome::kRefused;
  Stream* place = &streams_[0];
  for (Stream& each : streams_) {
    if (each.is_of(message, fragment)) {
      place = &each;
      break;
    }
    if (each.added < place->added) place = &each;
  }
  if (!place->is_of(message, fragment)) {
    if (!place->memory) place->memory = pool_.allocate();
    if (!place->memory) return Outcome::kRefused;
    place->value = consensus::from_wire(message.value);
    place->key = message.stamp.stream_key();
    place->number = message.stream;
    place->bytes = message.bytes;
    place->fragments = {fragment.count, fragment.bytes};
  }
  place->added = ++turn_;
  if (!place->fragments.awaits(fragment.index)) return Outcome::kPartial;
  place->fragments.add(fragment.index, payload.bytes(), place->memory.mutable_data());
  if (!place->fragments.complete()) return Outcome::kPartial;
  stream = std::move(place->memory);
  stream.truncate(place->bytes);
  place->added = 0;
  return Outcome::kComplete;
}

}  // namespace annulus::statemachine
