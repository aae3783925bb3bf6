// Takes the long replies of one call of a service out of the memory that the service writes to, so
// that this needs room for only one of them. Each worker has its own.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "dataplane/buffer.h"
#include "statemachine/batch/router.h"
#include "statemachine/batch/stream_reads.h"
#include "statemachine/service.h"

namespace annulus::statemachine {

class LongReplyKeeper final : public LongReplySink {
 public:
  /// Names the commands of the next call, and must follow clear().
  void expect(std::span<const Command> commands) { commands_ = commands; }
  void clear() {
    replies_.clear();
    bytes_ = 0;
  }

  std::optional<std::uint32_t> keep(std::uint32_t command,
                                    std::span<const std::byte> reply) override {
    const CommandHeader* const header =
        command < commands_.size() ? commands_[command].header : nullptr;
    const bool is_final =
        header != nullptr && (!is_read(*header) || header->acked_distance >= kAtOrBeforePosition);
    if (bytes_ + reply.size() > (is_final ? kBytesMaxForWrites : kBytesMax)) return {};
    bytes_ += reply.size();
    replies_.push_back(dataplane::copy_to_heap(reply));
    return static_cast<std::uint32_t>(replies_.size() - 1);
  }
  std::span<const std::byte> bytes(std::uint32_t number) const override {
    return replies_[number].bytes();
  }
  const dataplane::Slice& slice(std::uint32_t number) const { return replies_[number]; }

 private:
  /// A read beyond this is executed again later, and a part of a group would not fit its reply.
  static constexpr std::uint64_t kBytesMax = 2 * std::uint64_t{kLongReplyBytesMax};
  /// The reply to a write or to a positioned read cannot be made again. This is what the answer
  /// cache holds by default.
  static constexpr std::uint64_t kBytesMaxForWrites = std::uint64_t{1} << 30U;

  std::span<const Command> commands_;
  std::vector<dataplane::Slice> replies_;
  std::uint64_t bytes_ = 0;
};

}  // namespace annulus::statemachine
