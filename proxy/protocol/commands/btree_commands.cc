#include "proxy/protocol/commands/btree_commands.h"

#include <charconv>
#include <cstdint>

#include "proxy/protocol/resp/resp_parser.h"
#include "services/redis/errors.h"

namespace annulus::proxy {
namespace {

using statemachine::btree::BtreeOp;

/// A key is an unsigned decimal number, or "-" or "+" for the ends of the key space.
bool parse_btree_key(std::string_view text, std::uint64_t& key) {
  if (text == "-" || text == "+") {
    key = text == "-" ? 0 : ~std::uint64_t{0};
    return true;
  }
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), key);
  return !text.empty() && error == std::errc{} && end == text.data() + text.size();
}

}  // namespace

std::string_view translate_btree(redis::Translation& translation,
                                 statemachine::btree::BtreeRequest& request) {
  using statemachine::btree::kValueBytesMax;
  const CommandId id = translation.command().id;
  if (!parse_btree_key(translation[1], request.key)) return redis::kNotInteger;
  if (id == CommandId::kBtInsert) {
    request.op = BtreeOp::kInsert;
    request.value = statemachine::kv::as_bytes(translation[2]);
    if (request.value.size() <= kValueBytesMax) return {};
    return translation.value_error(request.value.size(), kValueBytesMax);
  }
  if (id == CommandId::kBtDelete) {
    request.op = BtreeOp::kDelete;
    return {};
  }
  if (!parse_btree_key(translation[2], request.last)) return redis::kNotInteger;
  request.op = id == CommandId::kBtRange ? BtreeOp::kRange : BtreeOp::kCount;
  if (translation.size() == 3) return {};
  // BT.RANGE first last LIMIT count
  if (translation.size() != 5 || !translation.is(3, "LIMIT")) return redis::kSyntaxError;
  std::int64_t limit = 0;
  if (!parse_integer(translation[4], limit) || limit <= 0 || limit > UINT32_MAX) {
    return "ERR LIMIT is a count of entries, from 1";
  }
  request.limit = static_cast<std::uint32_t>(limit);
  return {};
}

ReplyShape btree_reply_shape(BtreeOp op) {
  if (op == BtreeOp::kRange) return ReplyShape::kBtreeRange;
  return native_shape(op == BtreeOp::kDelete ? redis::NativeShape::kOneOrZero
                                             : redis::NativeShape::kInteger);
}

}  // namespace annulus::proxy
