// Lets the writes of one script be taken back. If the whole command is being recorded already, for
// speculation or an atomic group, the script's records are part of that command's.
#pragma once

#include <cstdint>
#include <vector>

#include "services/kv/kv_journal.h"
#include "services/kv/undo/undo_log.h"
#include "statemachine/execution/outputs/output_writer.h"

namespace annulus::statemachine::kv {

class Savepoint {
 public:
  Savepoint(KvTable::Owner& owner, UndoLog& log) : owner_(owner), log_(log) {}

  void begin();
  /// Takes back all changes since begin(), also in the owner's journal and outputs. end() must
  /// follow.
  void roll_back();
  void end();
  bool is_active() const { return is_active_; }

  // These describe the changes since begin(), and are the same on all replicas.
  /// Removed trees occupy memory until the savepoint ends. It is 0 if none is active.
  std::int64_t retained_weight() const {
    return is_active_ ? log_.retained_weight() - retained_weight_ : 0;
  }
  std::int64_t record_bytes() const {
    return static_cast<std::int64_t>(log_.records()->size() - first_byte_);
  }
  /// By how much the store has shrunk, apart from retained trees. It may be negative.
  std::int64_t freed_weight() const { return weight_ - owner_.weight - retained_weight(); }
  std::int64_t keys_removed() const { return keys_ - owner_.keys; }

 private:
  KvTable::Owner& owner_;
  UndoLog& log_;
  std::vector<std::byte> own_records_;
  bool is_active_ = false;
  // These are as of begin().
  std::size_t first_byte_ = 0;
  KvJournal::Mark journal_mark_;
  OutputBuffer::Mark outputs_mark_;
  std::int64_t retained_weight_ = 0;
  std::int64_t weight_ = 0;
  std::int64_t keys_ = 0;
};

}  // namespace annulus::statemachine::kv
