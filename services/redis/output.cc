#include "services/redis/output.h"

#include <algorithm>
#include <array>
#include <cstring>

#include "services/kv/joined_text.h"
#include "services/kv/work_meter.h"
#include "services/redis/numbers.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::uint64_t kTakeWork = 50;

}  // namespace

char* Output::take(std::size_t bytes) {
  overflowed_ |= bytes > memory_.size() - used_;
  if (overflowed_) return nullptr;
  count_work(kTakeWork);
  count_bytes(bytes);
  used_ += bytes;
  return memory_.data() + used_ - bytes;
}

void Output::raw(std::string_view bytes) {
  if (char* const to = take(bytes.size())) bytes.copy(to, bytes.size());
}

void Output::line(char type, std::string_view text) {
  char* to = take(text.size() + 3);
  if (to == nullptr) return;
  *to++ = type;
  count_bytes(text.size());
  for (const char c : text) *to++ = c == '\r' || c == '\n' ? ' ' : c;
  to[0] = '\r';
  to[1] = '\n';
}

// It is not inline, because hundreds of commands call it.
void Output::header(char type, std::int64_t value) {
  if (memory_.size() - used_ < kHeaderBytesMax) return RespEncoder::header(type, value);
  char* const to = memory_.data() + used_;
  take(static_cast<std::size_t>(put_header(to, type, value) - to));
}

std::span<char> Output::bulk_of(std::size_t bytes) {
  header('$', static_cast<std::int64_t>(bytes));
  char* const to = take(bytes + 2);
  if (to == nullptr) return {};
  to[bytes] = '\r';
  to[bytes + 1] = '\n';
  return {to, bytes};
}

void Output::bulk(std::string_view bytes) {
  constexpr std::size_t kShortBytesMax = 99;
  const std::size_t size = bytes.size();
  if (size > kShortBytesMax || overflowed_ || memory_.size() - used_ < kHeaderBytesMax + size) {
    const std::span<char> to = bulk_of(size);
    bytes.copy(to.data(), to.size());
    return;
  }
  // This does the same for the short elements of which long replies consist.
  char* const begin = memory_.data() + used_;
  char* to = begin;
  *to++ = '$';
  if (size >= 10) *to++ = static_cast<char>('0' + size / 10);
  *to++ = static_cast<char>('0' + size % 10);
  to = copy_text(copy_text(copy_text(to, "\r\n"), bytes), "\r\n");
  const auto written = static_cast<std::size_t>(to - begin);
  used_ += written;
  count_work(2 * kTakeWork);
  count_bytes(written);
}

void Output::real(double value) {
  const NumberText text(value);
  if (resp3()) return line(',', text.view());
  bulk(text.view());
}

void Output::array_at(std::size_t mark, std::uint64_t count) {
  const std::size_t header_begin = used_;
  array(count);
  move_to_mark(mark, header_begin);
}

void Output::map_at(std::size_t mark, std::uint64_t count) {
  const std::size_t header_begin = used_;
  map(count);
  move_to_mark(mark, header_begin);
}

void Output::set_at(std::size_t mark, std::uint64_t count) {
  const std::size_t header_begin = used_;
  set(count);
  move_to_mark(mark, header_begin);
}

void Output::prepend_if_room(std::string_view bytes) {
  if (overflowed_ || bytes.size() > memory_.size() - used_) return;
  std::memmove(memory_.data() + bytes.size(), memory_.data(), used_);
  used_ += bytes.copy(memory_.data(), bytes.size());
}

void Output::move_to_mark(std::size_t mark, std::size_t header_begin) {
  if (overflowed_) return;
  std::array<char, kHeaderBytesMax> text{};
  const std::size_t bytes = used_ - header_begin;
  std::copy_n(&memory_[header_begin], bytes, text.begin());
  std::memmove(memory_.data() + mark + bytes, &memory_[mark], header_begin - mark);
  std::copy_n(text.begin(), bytes, &memory_[mark]);
}

}  // namespace annulus::statemachine::kv::redis
