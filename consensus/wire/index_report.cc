#include "consensus/wire/index_report.h"

#include <bit>

namespace annulus::consensus {

void IndexBoard::publish(const IndexReport& report) {
  const auto words = std::bit_cast<Words>(report);
  const std::uint64_t version = version_.load(std::memory_order_relaxed);
  version_.store(version + 1, std::memory_order_relaxed);
  for (std::size_t i = 0; i < words.size(); ++i) {
    words_[i].store(words[i], std::memory_order_release);
  }
  // A device may carry the next frame, so the report must be visible before this core goes on.
  version_.store(version + 2, std::memory_order_seq_cst);
}

std::optional<IndexReport> IndexBoard::read() const {
  const std::uint64_t version = version_.load(std::memory_order_acquire);
  Words words{};
  for (std::size_t i = 0; i < words.size(); ++i) {
    words[i] = words_[i].load(std::memory_order_acquire);
  }
  if (version % 2 != 0 || version_.load(std::memory_order_relaxed) != version) return std::nullopt;
  const auto report = std::bit_cast<IndexReport>(words);
  if (report.acceptor == kNoNode) return std::nullopt;
  return report;
}

}  // namespace annulus::consensus
