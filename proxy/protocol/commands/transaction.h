// The commands a connection queued after MULTI: replicated ones as entries of one atomic command,
// the proxy's own as their arguments, and for each a note of how to answer it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>
#include <string_view>

#include "proxy/protocol/commands/request.h"
#include "proxy/protocol/resp/byte_chain.h"
#include "proxy/protocol/resp/resp_writer.h"
#include "proxy/protocol/users/user.h"
#include "statemachine/batch.h"

namespace annulus::proxy {

constexpr std::string_view kNotInTransaction = "ERR Command not allowed inside a transaction";

class Transaction {
 public:
  enum class Failure : std::uint8_t { kNone, kEarlierError, kTooLarge, kPermissionsChanged };

  /// The proxy answers all of its own commands in one turn, and INFO or COMMAND take milliseconds.
  static constexpr std::uint32_t kSlowLocalsMax = 256;

  bool open() const { return open_; }
  /// A command could not be queued: EXEC will refuse.
  bool failed() const { return failure_ != Failure::kNone; }
  Failure failure() const { return failure_; }
  void begin() { open_ = true; }
  void fail(Failure failure = Failure::kEarlierError) { failure_ = std::max(failure_, failure); }
  std::uint32_t count() const { return count_; }
  bool any_replicated() const { return replicated_ > 0; }
  bool counts_keys() const { return counts_keys_; }
  bool any_local() const { return locals_ > 0; }
  static std::uint8_t service() { return statemachine::kSystemService; }
  /// For the atomic command's header: a transaction of nothing but reads is a read.
  std::uint8_t flags() const { return writes_ ? 0 : statemachine::kReadOnly; }

  /// False when the transaction would become too large, or memory ran out: it cannot go on.
  /// `scratch` holds the request's body for a moment, if it is large enough.
  bool add(ChunkPool& pool, const Request& request, std::span<std::byte> scratch,
           std::uint32_t body_bytes_max = statemachine::kBodyBytesMax);
  /// A command that the proxy answers itself, when the transaction is executed.
  bool add_local(ChunkPool& pool, std::span<const std::string_view> arguments);
  /// Counts such a command that is not kFast. Returns false if there are too many.
  bool count_slow_local() { return ++slow_locals_ <= kSlowLocalsMax; }
  /// The OverloadGate sums up in these bits which commands it has.
  void add_kind_bits(std::uint64_t bits) { kind_bits_ |= bits; }
  std::uint64_t kind_bits() const { return kind_bits_; }
  /// A command whose arguments are wrong, which is answered with `error` then.
  bool add_error(ChunkPool& pool, std::string_view error);

  /// Makes all of it depend on that no watched key has changed: `items` are those of a
  /// KvOp::kUnchanged, so many, which it takes. False if memory ran out: it cannot go on.
  bool add_condition(ChunkPool& pool, std::uint8_t service, ByteChain& items, std::uint16_t count);
  /// The first command that is added becomes a condition, which each partition checks by itself.
  void expect_fence() { conditional_ = has_fence_ = true; }

  /// The atomic command's body.
  std::uint32_t body_bytes() const;
  std::uint64_t held_bytes() const { return entries_.bytes() + notes_.bytes(); }
  std::uint32_t reply_bytes_likely() const { return reply_bytes_likely_; }
  PublishLoad publish_load() const { return publish_load_; }
  void encode(std::span<std::byte> body) const;

  /// What render_transaction() needs; the caller owns it from then on.
  ByteChain take_notes();
  void clear(ChunkPool& pool);

 private:
  static constexpr std::uint32_t kNotesBytesMax = 1u << 20;

  bool open_ = false;
  Failure failure_ = Failure::kNone;
  bool writes_ = false;
  bool conditional_ = false;
  bool has_fence_ = false;
  bool counts_keys_ = false;
  std::uint32_t count_ = 0;
  std::uint32_t replicated_ = 0;
  std::uint32_t reply_bytes_least_ = 0;  // of the cluster's answer
  std::uint32_t locals_ = 0;
  std::uint32_t slow_locals_ = 0;
  std::uint32_t reply_bytes_likely_ = 0;
  std::uint64_t kind_bits_ = 0;
  PublishLoad publish_load_;
  ByteChain entries_;
  ByteChain notes_;
};

/// Executes and answers a command of the proxy itself.
class LocalExecutor {
 public:
  virtual ~LocalExecutor() = default;
  virtual void execute(std::span<const std::string_view> arguments, RespWriter& writer) = 0;
  /// Takes a reply that the client does not see, for the local command that is executed next.
  virtual void learn(ReplyShape /*shape*/, std::span<const std::byte> /*reply*/) {}
  /// Takes the note of the keys that a script has read off its reply, if there is one.
  virtual void take_read_keys(std::span<const std::byte>& /*reply*/) {}
  /// Takes the reply to a replicated command that may be a hit or a miss.
  virtual void on_reply(std::uint32_t /*lookups*/, ReplyShape /*shape*/,
                        statemachine::CommandStatus /*status*/,
                        std::span<const std::byte> /*reply*/) {}
  /// A script has called a command that its user may not run.
  virtual void on_refusal(const acl::Refusal& /*refusal*/) {}
};

/// Writes the reply to EXEC. `notes` as taken (read from `flat`, into which they are copied, and
/// which outlives the call); `reply` is what the cluster answered, empty if it was not asked.
void render_transaction(std::span<const char> flat, statemachine::CommandStatus status,
                        std::span<const std::byte> reply, LocalExecutor& local, RespWriter& writer);

/// The same for a command that was no transaction to its client: the replies alone, without their
/// array. `reply` is empty if the cluster did not answer.
void render_replies(std::span<const char> flat, std::span<const std::byte> reply,
                    LocalExecutor& local, RespWriter& writer);

}  // namespace annulus::proxy
