#include "services/kv/undo/savepoint.h"

namespace annulus::statemachine::kv {

void Savepoint::begin() {
  if (log_.records() == nullptr) log_.start(own_records_);
  is_active_ = true;
  first_byte_ = log_.records()->size();
  if (owner_.journal != nullptr) journal_mark_ = owner_.journal->mark();
  if (owner_.outputs != nullptr) outputs_mark_ = owner_.outputs->buffer()->mark();
  retained_weight_ = log_.retained_weight();
  weight_ = owner_.weight;
  keys_ = owner_.keys;
}

void Savepoint::roll_back() {
  std::vector<std::byte>& records = *log_.records();
  log_.roll_back(Bytes(records).subspan(first_byte_));
  records.resize(first_byte_);
  if (owner_.journal != nullptr) owner_.journal->rewind(journal_mark_);
  if (owner_.outputs != nullptr) owner_.outputs->buffer()->rewind(outputs_mark_);
}

void Savepoint::end() {
  constexpr std::size_t kRetainedBytes = std::size_t{1} << 20U;
  is_active_ = false;
  if (log_.records() != &own_records_) return;
  log_.stop();
  log_.release(own_records_);
  own_records_.clear();
  if (own_records_.capacity() > kRetainedBytes) own_records_.shrink_to_fit();
}

}  // namespace annulus::statemachine::kv
