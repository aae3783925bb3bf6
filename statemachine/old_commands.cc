#include "statemachine/old_commands.h"

#include <algorithm>
#include <bit>

#include "dataplane/defect.h"

namespace annulus::statemachine {

void OldCommands::begin(const Value& value) {
  values_.push_back(value);
  values_.back().first = count_;
  growth_ += value.growth;
}

void OldCommands::add(bool awaited, std::span<const Touch> touches) {
  const std::uint32_t number = count_++;
  if (number % 64 == 0) awaited_.push_back(0);
  if (awaited) {
    awaited_.back() |= std::uint64_t{1} << number % 64;
    ++left_;
    for (const Touch& each : touches) {
      touches_.push_back(each);
      owners_.push_back(number);
      count(each, 1);
    }
  }
  ends_.push_back(static_cast<std::uint32_t>(touches_.size()));
}

/// Joins the touches of each key, the older ones in front.
void OldCommands::end() {
  const auto count = static_cast<std::uint32_t>(touches_.size());
  next_.resize(std::size_t{count} + 1);
  first_.assign(std::bit_ceil(std::size_t{count} * 2 + 1), 0);
  for (std::uint32_t i = count; i > 0; --i) {
    const Touch& touch = touches_[i - 1];
    if (touch.kind != Touch::Kind::kKey) continue;
    std::size_t at = hash_of(touch) & (first_.size() - 1);
    while (first_[at] != 0 && touches_[first_[at] - 1] != touch)
      at = (at + 1) & (first_.size() - 1);
    next_[i] = first_[at];
    first_[at] = i;
  }
}

std::uint64_t OldCommands::hash_of(const Touch& key) {
  const std::uint64_t name =
      std::uint64_t{key.service} << 48 | std::uint64_t{key.key_class} << 32 | key.key;
  return (name * 0x9e3779b97f4a7c15ull) >> 24;
}

void OldCommands::count(const Touch& touch, std::int32_t by) {
  if (touch.kind == Touch::Kind::kService) {
    service_left_[touch.service] += static_cast<std::uint32_t>(by);
    return;
  }
  const std::uint64_t at = place(touch.service, touch.key_class);
  if (at >= class_left_.size()) {
    class_left_.resize(at + 1);
    clocked_.resize(at + 1);
  }
  class_left_[at] += static_cast<std::uint32_t>(by);
  if (touch.kind == Touch::Kind::kClass) clocked_[at] = true;
}

bool OldCommands::awaits_any(std::uint32_t value) const {
  const std::uint32_t end = value + 1 < values() ? values_[value + 1].first : count_;
  for (std::uint32_t i = values_[value].first; i < end;) {
    const std::uint64_t bits = awaited_[i / 64] >> i % 64;
    if (bits != 0) return i + static_cast<std::uint32_t>(std::countr_zero(bits)) < end;
    i = (i / 64 + 1) * 64;
  }
  return false;
}

std::uint32_t OldCommands::value_of(std::uint32_t number) const {
  const auto after = std::ranges::upper_bound(values_, number, {}, &Value::first);
  return static_cast<std::uint32_t>(after - values_.begin()) - 1;
}

std::span<const Touch> OldCommands::touches_of(std::uint32_t number) const {
  const std::uint32_t begin = number == 0 ? 0 : ends_[number - 1];
  return std::span(touches_).subspan(begin, ends_[number] - begin);
}

std::uint32_t OldCommands::first_on(const Touch& key) {
  if (left_ == 0) return kNone;
  std::size_t at = hash_of(key) & (first_.size() - 1);
  while (first_[at] != 0 && touches_[first_[at] - 1] != key) at = (at + 1) & (first_.size() - 1);
  std::uint32_t& first = first_[at];
  // The last one stays, so that the key's place is found.
  while (first != 0 && !awaited(owners_[first - 1]) && next_[first] != 0) first = next_[first];
  return first != 0 && awaited(owners_[first - 1]) ? owners_[first - 1] : kNone;
}

std::uint32_t OldCommands::next_on(const Touch& key, std::uint32_t number) const {
  std::uint32_t at = number == 0 ? 1 : ends_[number - 1] + 1;
  while (touches_[at - 1] != key) ++at;
  while (at != 0 && (owners_[at - 1] == number || !awaited(owners_[at - 1]))) at = next_[at];
  return at == 0 ? kNone : owners_[at - 1];
}

void OldCommands::executed(std::uint32_t number) {
  CHECK(awaited(number));
  awaited_[number / 64] &= ~(std::uint64_t{1} << number % 64);
  --left_;
  for (const Touch& each : touches_of(number)) count(each, -1);
}

}  // namespace annulus::statemachine
