// For tests: a seeded stream of key-value commands of all kinds, on so few keys that they meet. It
// sends the versions that it was answered back in kUnchanged commands.
#pragma once

#include <random>
#include <string>
#include <vector>

#include "services/kv/kv_bodies.h"

namespace annulus::statemachine::kv {

/// A kUnchanged for `count` keys, of which kVersions or kWatchKeys answered `versions`.
inline std::string unchanged_body(const std::string& versions, std::uint16_t count) {
  KvHead head{};
  head.op = static_cast<std::uint8_t>(KvOp::kUnchanged);
  head.wide = 1;
  head.extra = count;
  return text(std::as_bytes(std::span{&head, 1})) + versions;
}

class CommandStream {
 public:
  /// It draws from the ops up to `last_op`.
  CommandStream(std::uint64_t seed, KvOp last_op) : random_(seed), last_op_(last_op) {}

  std::string next() {
    auto op = static_cast<KvOp>(1 + below(static_cast<std::uint64_t>(last_op_)));
    if (op == KvOp::kClear && below(30) != 0) op = KvOp::kPutTimed;
    if (op == KvOp::kUnchanged && !conditions_.empty()) {
      return conditions_[below(conditions_.size())];
    }
    if (has_items(op)) return with_items(op);
    std::string body = has_key(op) ? with_key(op) : without_key(op);
    if (below(50) == 0) body[1] = static_cast<char>(random_());  // flags that may be malformed
    return body;
  }

  void on_answer(const std::string& body, const Answer& answer) {
    const auto& head = *reinterpret_cast<const KvHead*>(body.data());
    const auto op = static_cast<KvOp>(head.op);
    if (!has_items(op) || answer.status != CommandStatus::kOk) return;
    if (op != KvOp::kVersions && op <= KvOp::kSetOffset) return;
    if (conditions_.size() == 16) conditions_.erase(conditions_.begin());
    conditions_.push_back(unchanged_body(answer.bytes, head.extra));
  }

 private:
  std::uint64_t below(std::uint64_t bound) { return random_() % bound; }
  std::int64_t number(std::uint64_t bound) { return static_cast<std::int64_t>(below(bound)); }
  std::string key() { return std::to_string(below(400)); }
  std::string value() {
    const std::uint64_t kind = below(100);
    if (kind < 40) return std::to_string(below(3));
    const auto letter = static_cast<char>('a' + below(26));
    return std::string(below(kind < 98 ? 300 : 2 * kPieceBytes), letter);
  }

  std::string without_key(KvOp op) {
    KvRequest request{.op = op};
    if (op == KvOp::kTime) {
      // Some steps outlast the shared counts of changes, and a few the watch tables' periods.
      const std::uint64_t kind = below(60);
      now_ += number(kind == 0 ? 3'000'000 : kind < 4 ? 120'000 : 200);
      request.first = now_ - number(100);
      if (below(12) == 0) request.flags = kWatch;
    }
    if (op == KvOp::kSetOffset) request.first = number(200) - 100;
    if (op == KvOp::kScan) request.last = kAllKeys;
    return body_of(request);
  }

  std::string with_key(KvOp op) {
    const std::string key = this->key();
    const std::string value = op == KvOp::kAddDecimal ? "0.5" : this->value();
    KvRequest request{.op = op, .key = bytes(key), .first = number(300), .last = number(2'000)};
    if (op == KvOp::kPut || op == KvOp::kPutTimed || op == KvOp::kCompareAndSet ||
        op == KvOp::kAppend || op == KvOp::kWriteRange || op == KvOp::kAddDecimal) {
      request.value = bytes(value);
    }
    if (op == KvOp::kCompareAndSet || op >= KvOp::kCompareAndRemove) request.expected = bytes(one_);
    if (op == KvOp::kPut || op == KvOp::kPutTimed) {
      constexpr std::uint8_t kFlags[] = {0, 0, kNotExists, kExists, kReturnOld};
      request.flags = kFlags[below(5)];
    }
    if ((op == KvOp::kPutTimed || op == KvOp::kExpire) && below(3) == 0) {
      request.flags |= kAbsolute;
      request.last += now_ - 300;
    }
    return body_of(request);
  }

  std::string with_items(KvOp op) {
    std::uint64_t count = below(40) == 0 ? 70 : 1 + below(4);
    if (op == KvOp::kMove || op == KvOp::kCopy) count = 2;
    std::vector<std::string> items;
    for (std::uint64_t i = 0; i < count; ++i) {
      items.push_back(key());
      if (has_pairs(op)) items.push_back(value());
    }
    return items_body(op, items, op == KvOp::kPutMany && below(4) == 0 ? kNotExists : 0);
  }

  const std::string one_ = "1";
  std::mt19937_64 random_;
  const KvOp last_op_;
  std::int64_t now_ = 1'000;
  std::vector<std::string> conditions_;
};

/// One number for all answers and hashes that a stream of the ops up to kSetOffset gives.
inline std::uint64_t digest_of_stream(Service& service, std::uint64_t seed,
                                      std::uint16_t feature_level) {
  CommandStream stream(seed, KvOp::kSetOffset);
  ServiceHarness harness;
  harness.set_feature_level(feature_level);
  std::vector<ContentHash> hashes(service.key_classes());
  std::uint64_t digest = 0;
  for (int i = 0; i < 30'000; ++i) {
    const std::string body = stream.next();
    const Answer answer = harness.run(service, body);
    stream.on_answer(body, answer);
    service.hashes(hashes);
    digest += static_cast<std::uint64_t>(answer.status);
    digest = dataplane::hash_bytes(bytes(answer.bytes), digest);
    digest = dataplane::hash_bytes(std::as_bytes(std::span{hashes}), digest);
  }
  return digest;
}

}  // namespace annulus::statemachine::kv
