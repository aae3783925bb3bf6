#include "services/rdb/input.h"

#include <algorithm>
#include <utility>

extern "C" {
#include <liblzf/lzf.h>
}

#include "dataplane/wire_int.h"
#include "services/kv/work_meter.h"
#include "services/rdb/crc64.h"
#include "services/rdb/format.h"

namespace annulus::statemachine::kv::redis::rdb {
namespace {

/// These first bytes of a string are not lengths.
constexpr std::uint8_t kInteger8String = 0xc0;
constexpr std::uint8_t kInteger32String = 0xc2;
constexpr std::uint8_t kCompressedString = 0xc3;
/// Three bytes of LZF stand for at most 264.
constexpr std::uint64_t kLzfRatioMax = 88;
constexpr std::uint64_t kRefillBytes = 1U << 20U;

}  // namespace

[[gnu::cold, gnu::noinline]] void Input::malformed(std::string_view problem) {
  if (!ok()) return;
  is_malformed_ = true;
  status_ = Error{std::string(problem)};
}

void Input::refuse(std::string reason) {
  if (!ok()) return;
  is_refused_ = true;
  status_ = Error{std::move(reason)};
}

void Input::unsupported(std::string reason) {
  if (unsupported_ == nullptr) return refuse(std::move(reason));
  if (unsupported_->empty()) *unsupported_ = std::move(reason);
}

std::uint64_t Input::checksum() const {
  return crc64(window_.substr(0, used_), checksum_before_window_);
}

void Input::refill(std::uint64_t count) {
  checksum_before_window_ = checksum();
  window_offset_ += used_;
  buffer_.erase(0, std::exchange(used_, 0));
  const std::size_t kept = buffer_.size();
  buffer_.resize(std::min(remaining(), std::max(count, kRefillBytes)));
  window_ = buffer_;
  stop_unless(source_(std::span(buffer_).subspan(kept)));
}

/// Returns false if the input has failed, or fails now.
[[gnu::noinline]] bool Input::extend_window(std::uint64_t count) {
  if (count > remaining()) malformed("the data ends too early");
  if (ok()) refill(count);
  return ok();
}

std::uint64_t Input::little_endian(std::size_t count) {
  const std::string_view read = bytes(count);
  if (read.size() == sizeof(u64le)) return reinterpret_cast<const u64le*>(read.data())->get();
  std::uint64_t number = 0;
  unsigned shift = 0;
  for (const char byte : read) {
    number |= std::uint64_t{static_cast<std::uint8_t>(byte)} << std::exchange(shift, shift + 8);
  }
  return number;
}

std::int64_t Input::signed_little_endian(std::size_t count) {
  const std::size_t unused_bits = 64 - 8 * count;
  return static_cast<std::int64_t>(little_endian(count) << unused_bits) >> unused_bits;
}

std::uint64_t Input::big_endian(std::size_t count) {
  std::uint64_t number = 0;
  for (const char byte : bytes(count)) number = number << 8U | static_cast<std::uint8_t>(byte);
  return number;
}

std::uint64_t Input::length_from(std::uint8_t first) {
  if (first < 0x40) return first;
  if (first < 0x80) return (first & 0x3fU) << 8U | byte();
  if (first == kLength32 || first == kLength64) return big_endian(first == kLength32 ? 4 : 8);
  malformed("a length has an unknown form");
  return 0;
}

bool Input::may_allocate(std::uint64_t count, std::uint64_t stored_bytes, IfTooLong if_too_long) {
  if (count <= kStringBytesMax) return ok();
  std::string reason = "it has a string of " + std::to_string(count) + " bytes, which is too long";
  if_too_long == IfTooLong::kSkip ? unsupported(std::move(reason)) : refuse(std::move(reason));
  while (ok() && stored_bytes > 0)
    stored_bytes -= bytes(std::min(stored_bytes, kRefillBytes)).size();
  return false;
}

void Input::string(std::string& to, IfTooLong if_too_long) {
  const std::string_view text = view_string(to, if_too_long);
  if (text.data() != to.data()) to = text;
}

std::string_view Input::view_string(std::string& room, IfTooLong if_too_long) {
  const std::uint8_t first = byte();
  if (first < 0x40 && !source_) return bytes(first);
  return view_string_from(first, room, if_too_long);
}

[[gnu::noinline]] std::string_view Input::view_string_from(std::uint8_t first, std::string& room,
                                                           IfTooLong if_too_long) {
  room.clear();
  if (first == kCompressedString) {
    decompress(room, if_too_long);
  } else if (first >= kInteger8String && first <= kInteger32String) {
    room = std::to_string(signed_little_endian(std::size_t{1} << (first - kInteger8String)));
  } else {
    const std::uint64_t count = length_from(first);
    if (count > remaining()) malformed("the data ends too early");
    if (!may_allocate(count, count, if_too_long)) return room;
    if (!source_) return bytes(count);
    room = bytes(count);
  }
  return room;
}

[[gnu::noinline]] void Input::decompress(std::string& to, IfTooLong if_too_long) {
  const std::uint64_t compressed_bytes = length();
  const std::uint64_t plain_bytes = length();
  if (compressed_bytes > remaining()) return malformed("the data ends too early");
  if (plain_bytes == 0 || plain_bytes > compressed_bytes * kLzfRatioMax) {
    return malformed("a compressed string has an impossible size");
  }
  if (!may_allocate(std::max(plain_bytes, compressed_bytes), compressed_bytes, if_too_long)) return;
  expansion_bytes_ += plain_bytes;
  if (expansion_bytes_ > expansion_bytes_max_) {
    return refuse("it has more than " + std::to_string(expansion_bytes_max_) +
                  " bytes after decompression; use 'annulus import'");
  }
  const std::string_view compressed = bytes(compressed_bytes);
  if (!ok()) return;
  count_bytes(2 * plain_bytes);
  to.resize(plain_bytes);
  if (lzf_decompress(compressed.data(), static_cast<unsigned>(compressed.size()), to.data(),
                     static_cast<unsigned>(to.size())) != plain_bytes) {
    malformed("a compressed string is invalid");
  }
}

std::string quoted_name(std::string_view name) {
  constexpr std::size_t kShownBytesMax = 100;
  constexpr std::string_view kDigits = "0123456789abcdef";
  std::string text = "'";
  for (const char c : name.substr(0, kShownBytesMax)) {
    const auto byte = static_cast<std::uint8_t>(c);
    if (byte >= ' ' && byte <= '~' && c != '\\') {
      text += c;
    } else {
      text += {'\\', 'x', kDigits[byte >> 4U], kDigits[byte & 0xfU]};
    }
  }
  return text + (name.size() > kShownBytesMax ? "...'" : "'");
}

}  // namespace annulus::statemachine::kv::redis::rdb
