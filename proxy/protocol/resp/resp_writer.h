// Appends replies to a byte chain, and counts the errors among them.
#pragma once

#include <cstdint>
#include <cstring>
#include <string_view>

#include "proxy/protocol/resp/byte_chain.h"
#include "proxy/protocol/resp/error_counts.h"
#include "services/redis/resp_encoder.h"

namespace annulus::proxy {

/// Sends long strings without a copy in the chain.
class DirectOutput {
 public:
  /// Sends the chain and then the first of `bytes`, and returns how many of those it has sent.
  virtual std::size_t send_directly(std::string_view bytes) = 0;

 protected:
  ~DirectOutput() = default;
};

class RespWriter : public statemachine::kv::redis::RespEncoder<RespWriter> {
 public:
  RespWriter(ByteChain& out, ChunkPool& pool, bool resp3, ErrorCounts* errors = nullptr)
      : RespEncoder(resp3), out_(&out), pool_(&pool), errors_(errors) {}

  /// The pool ran empty, so the output is incomplete and the connection must be closed.
  bool failed() const { return failed_; }
  void set_direct_output(DirectOutput& output) { direct_ = &output; }
  bool wrote_error() const { return wrote_error_; }

  void error(std::string_view text) {
    count_error(text);
    RespEncoder::error(text);
  }
  /// A short string takes a single reservation in the chain.
  void bulk(std::string_view bytes) {
    if (bytes.size() > kInlineBytes) return RespEncoder::bulk(bytes);
    const auto size = static_cast<std::uint32_t>(bytes.size());
    char* const to = reserve(kHeaderBytesMax + size + 2);
    if (to == nullptr) return;
    char* const content = put_header(to, '$', size);
    std::memcpy(content, bytes.data(), size);
    out_->commit(static_cast<std::uint32_t>(std::copy_n("\r\n", 2, content + size) - to));
  }
  /// Writes text for a person, which is a verbatim string in RESP3.
  void verbatim(std::string_view text) {
    if (!resp3()) return bulk(text);
    header('=', static_cast<std::int64_t>(text.size() + 4));
    raw("txt:");
    raw(text);
    raw("\r\n");
  }
  /// Writes a whole reply that is RESP already, and counts it if it is an error.
  void encoded(std::string_view reply) {
    if (reply.starts_with('-')) count_error(reply.substr(1));
    raw(reply);
  }
  void raw(std::string_view bytes) {
    if (bytes.size() >= kDirectBytesLeast && direct_ != nullptr) [[unlikely]] {
      bytes.remove_prefix(direct_->send_directly(bytes));
    }
    if (!out_->append(*pool_, bytes)) failed_ = true;
  }
  void header(char type, std::int64_t value) {
    char* const to = reserve(kHeaderBytesMax);
    if (to != nullptr) out_->commit(static_cast<std::uint32_t>(put_header(to, type, value) - to));
  }

 private:
  static constexpr std::uint32_t kInlineBytes = 1'536;
  /// A shorter string is cheaper to copy than to send with a system call of its own.
  static constexpr std::size_t kDirectBytesLeast = 32U << 10U;

  char* reserve(std::uint32_t bytes) {
    char* const to = out_->reserve(*pool_, bytes);
    if (to == nullptr) failed_ = true;
    return to;
  }
  void count_error(std::string_view text) {
    wrote_error_ = true;
    if (errors_ != nullptr) errors_->add(text);
  }

  bool wrote_error_ = false;
  bool failed_ = false;
  ByteChain* out_;
  ChunkPool* pool_;
  DirectOutput* direct_ = nullptr;
  ErrorCounts* errors_;  // may be null
};

}  // namespace annulus::proxy
