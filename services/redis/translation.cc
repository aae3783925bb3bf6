#include "services/redis/translation.h"

#include <algorithm>
#include <utility>

#include "services/kv/kv_glob.h"
#include "services/redis/errors.h"
#include "services/redis/numbers.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// KvHead has 16 bits for their number.
constexpr std::size_t kNativeKeysMax = 65'535;

}  // namespace

std::uint64_t Translation::random() {
  random_ = random_ * 6'364'136'223'846'793'005U + 1'442'695'040'888'963'407U;
  return random_;
}

std::string_view Translation::error(std::string text) { return error_ = std::move(text); }

std::string_view Translation::value_error(std::size_t bytes, std::size_t bytes_max) {
  is_beyond_limits_ = true;
  return error("ERR value is too large: " + std::to_string(bytes) + " bytes, at most " +
               std::to_string(bytes_max) + "; keep it in several keys");
}

std::string_view Translation::key_error(std::string_view name) {
  is_beyond_limits_ = true;
  return error(long_key_error(database_, name));
}

std::string_view Translation::read_time(TimeForm form, std::string_view amount, bool allows_past) {
  std::int64_t ms = 0;
  if (!parse_integer(amount, ms)) return kNotInteger;
  request.first = clock_.now_ms();
  const bool overflows = (form.seconds && __builtin_mul_overflow(ms, 1'000, &ms)) ||
                         (!form.absolute && ms > INT64_MAX - request.first);
  if (overflows || (!allows_past && ms <= 0)) {
    return error("ERR invalid expire time in '" + std::string(command_->name) + "' command");
  }
  const std::int64_t from =
      form.absolute ? std::max<std::int64_t>(clock_.offset_ms(), 0) : request.first;
  if (ms > kTimeMax - from) {
    is_beyond_limits_ = true;
    static_assert(kTimeMax == 72'057'594'037'927'935);
    return "ERR invalid expire time: a key expires at most 72057594037927935 ms after 1970";
  }
  if (form.absolute && clock_.is_wrong()) {
    is_beyond_limits_ = true;
    return kWrongClockError;
  }
  request.last = form.absolute ? std::max<std::int64_t>(ms, 1) : ms;
  if (form.absolute) request.flags |= kAbsolute;
  return {};
}

/// `marked_keys_` has the capacity, so the keys before this one stay where they are.
Bytes Translation::mark(std::string_view name) {
  if (!needs_mark(database_, name)) return as_bytes(name);
  const std::size_t begin = marked_keys_.size();
  marked_keys_.append(kSpaceMark).append(1, static_cast<char>(database_)).append(name);
  return as_bytes(std::string_view(marked_keys_).substr(begin));
}

std::string_view Translation::finish_unusual(std::string_view name) {
  const std::size_t longest = std::max(request.value.size(), request.expected.size());
  if (is_too_long(longest)) return value_error(longest);
  if (stored_key_bytes(database_, name) > kKeyBytesMax) return key_error(name);
  marked_keys_.clear();
  marked_keys_.reserve(kKeyBytesMax);
  request.key = mark(name);
  return {};
}

std::string_view Translation::finish_items(KvOp op, NativeShape its_shape, Arguments items) {
  request.op = op;
  shape = its_shape;
  const std::size_t step = has_pairs(op) ? 2 : 1;
  if (items.size() / step > kNativeKeysMax) {
    is_beyond_limits_ = true;
    return "ERR too many keys: one command may name at most 65535";
  }
  std::size_t marked_bytes = 0;
  for (std::size_t i = 0; i < items.size(); i += step) {
    const std::size_t bytes = stored_key_bytes(database_, items[i]);
    if (bytes > kKeyBytesMax) return key_error(items[i]);
    if (step == 2 && is_too_long(items[i + 1].size())) return value_error(items[i + 1].size());
    if (bytes != items[i].size()) marked_bytes += bytes;
  }
  marked_keys_.clear();
  marked_keys_.reserve(marked_bytes);
  items_.resize(items.size());
  for (std::size_t i = 0; i < items.size(); i += step) {
    items_[i] = marked_bytes == 0 ? as_bytes(items[i]) : mark(items[i]);
    if (step == 2) items_[i + 1] = as_bytes(items[i + 1]);
  }
  request.items = items_;
  return {};
}

std::string_view Translation::finish_scope(KvOp op, NativeShape its_shape, KvScope scope) {
  request.op = op;
  shape = its_shape;
  if (request.value.size() > kPatternBytesMax && rules_.bounds_commands()) {
    is_beyond_limits_ = true;
    return error(long_pattern_error(as_text(request.value)));
  }
  if (is_too_long(request.value.size())) return value_error(request.value.size());
  if (scope == KvScope{}) return {};
  scope_ = scope;
  request.expected = std::as_bytes(std::span{&scope_, 1});
  return {};
}

}  // namespace annulus::statemachine::kv::redis
