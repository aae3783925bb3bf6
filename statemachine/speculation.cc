#include "statemachine/speculation.h"

#include <algorithm>

#include "dataplane/defect.h"

namespace annulus::statemachine {
namespace {

constexpr std::int32_t kCreditMax = 16;
constexpr std::int32_t kLoss = 2;  // of three answers, two have to be of use
/// Without credit, one value in so many is tried: the load may have changed.
constexpr std::uint32_t kTried = 64;
/// So many values later, what keeps the places is not going to be delivered any more.
constexpr std::uint32_t kLost = 64;

bool concerns(const Footprint& read, const Footprint& written) {
  return std::ranges::any_of(written.accesses(), [&](const Access& write) {
    return write.write && std::ranges::any_of(read.accesses(), [&](const Access& access) {
             return access.first <= write.last && write.first <= access.last;
           });
  });
}

}  // namespace

bool Speculation::pays() { return credit_ >= 0 || ++passed_ % kTried == 0; }

Speculation::Early* Speculation::place() {
  if (count_ == kValuesMax && ++refused_ == kLost) forget();
  const auto free = std::ranges::find(early_, 0u, &Early::count);
  if (free == early_.end()) return nullptr;
  refused_ = 0;
  return &*free;
}

void Speculation::keep(Early& early, const consensus::ValueId& value, std::uint32_t count) {
  early.value = value;
  early.count = count;
  ++count_;
}

Speculation::Early* Speculation::find(const consensus::ValueId& value) {
  for (Early& early : early_) {
    if (early.count != 0 && early.value == value) return &early;
  }
  return nullptr;
}

void Speculation::end(Early& early, bool used) {
  early.count = 0;
  --count_;
  // One success is enough to go on.
  credit_ = used ? std::min(std::max(credit_, 0) + 1, kCreditMax) : std::max(credit_ - kLoss, -1);
}

void Speculation::on_write(std::uint8_t service, const Footprint& written) {
  if (DEFECT(kEarlyAnswerKept)) return;
  for (Early& early : early_) {
    if (early.count == 0 || early.service != service) continue;
    if (concerns(early.read, written)) end(early, false);
  }
}

void Speculation::forget() {
  for (Early& early : early_) {
    if (early.count != 0) end(early, false);
  }
}

}  // namespace annulus::statemachine
