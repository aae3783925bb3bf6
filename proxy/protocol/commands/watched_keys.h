// The keys that one connection watches. WATCH asks the cluster how often each has changed. EXEC
// then asks, as the first part of its transaction, whether that is still so.
#pragma once

#include <cstdint>
#include <utility>

#include "proxy/protocol/commands/transaction.h"

namespace annulus::proxy {

class WatchedKeys {
 public:
  bool empty() const { return items_.empty(); }
  /// A key that was watched twice counts twice.
  std::uint32_t count() const { return count_; }
  bool has_room_for(std::uint32_t keys) const { return count_ + keys <= UINT16_MAX; }
  /// A WATCH was refused. If the client goes on regardless, its EXEC executes nothing.
  void fail() { failed_ = true; }
  /// A WATCH of so many keys awaits its answer. An earlier one that never got one has failed.
  void expect(std::uint32_t keys) { failed_ |= std::exchange(expected_, keys) != 0; }
  void on_answer(ChunkPool& pool, statemachine::CommandStatus status, std::string_view items) {
    failed_ |= status != statemachine::CommandStatus::kOk || !items_.append(pool, items);
    count_ += std::exchange(expected_, 0);
  }
  /// Makes the transaction depend on the keys, and forgets them. Returns false if it must not run.
  bool move_to(Transaction& transaction, ChunkPool& pool, std::uint8_t service) {
    const bool may_run =
        !failed_ && expected_ == 0 &&
        (count_ == 0 ||
         transaction.add_condition(pool, service, items_, static_cast<std::uint16_t>(count_)));
    clear(pool);
    return may_run;
  }
  void clear(ChunkPool& pool) {
    items_.clear(pool);
    *this = {};
  }

 private:
  ByteChain items_;
  std::uint32_t count_ = 0;
  std::uint32_t expected_ = 0;
  bool failed_ = false;
};

}  // namespace annulus::proxy
