#include "tests/chaos/native_client.h"

#include <cstring>

#include "node/assembly/node.h"
#include "services/kv/kv_codec.h"
#include "tests/chaos/codec.h"

namespace annulus::chaos {
namespace {

bool decode_native(std::span<const std::byte> reply, Access& access) {
  if (!access.is_write) {
    return decode_value({reinterpret_cast<const char*>(reply.data()), reply.size()}, access);
  }
  std::uint64_t length = 0;
  if (reply.size() == sizeof length) std::memcpy(&length, reply.data(), sizeof length);
  return !access.key.is_appended() || decode_length(length, access);
}

Outcome outcome_of(const statemachine::Completion& completion, Access& access) {
  using statemachine::CommandStatus;
  switch (completion.status) {
    case CommandStatus::kOk:
      return decode_native(completion.reply, access) ? Outcome::kAnswered : Outcome::kUnexpected;
    case CommandStatus::kNotFound:
      return access.is_write ? Outcome::kUnexpected : Outcome::kAnswered;
    case CommandStatus::kOutcomeUnknown:
    case CommandStatus::kNoSuchSession:
    case CommandStatus::kStaleSequence:
      return Outcome::kUnknown;
    case CommandStatus::kReplyDropped:
      return Outcome::kReplyLost;
    case CommandStatus::kNotSent:
      return Outcome::kNotExecuted;
    default:
      return Outcome::kUnexpected;
  }
}

}  // namespace

NativeClient::NativeClient(const tools::Config& config,
                           std::unique_ptr<dataplane::Transport> transport, History& history)
    : history_(history),
      ring_(tools::ring_configuration(config.cluster)),
      transport_(std::move(transport)),
      client_(tools::client_options(config.cluster, config.process), ring_, *transport_, *this) {}

void NativeClient::submit(Transaction transaction) {
  using statemachine::kv::KvOp;
  constexpr std::uint8_t kKvService = 1;
  if (!session_) return;
  transaction.client = kNativeClient;
  transaction.connection = connection_;
  record(std::move(transaction), history_);
  const Transaction& recorded = history_.back();
  const Access& access = recorded.accesses[0];
  const std::string key = access.key.name();
  const std::string value = access.is_write ? value_of(access.key, recorded.id) : "";
  const KvOp write = access.key.is_appended() ? KvOp::kAppend : KvOp::kPut;
  const statemachine::kv::KvRequest request{.op = access.is_write ? write : KvOp::kRead,
                                            .key = std::as_bytes(std::span(key)),
                                            .value = std::as_bytes(std::span(value))};
  // Some writes time out while they are on their way, and the later reads must not overtake them.
  const Nanos deadline = access.is_write && recorded.id % 16 == 0 ? 100 * kMicrosecond : 0;
  std::span<std::byte> body;
  const auto outcome = client_.submit(
      *session_, kKvService, access.is_write ? 0 : statemachine::kReadOnly,
      static_cast<std::uint32_t>(body_bytes(request)), recorded.id, clock_.now(), body, deadline);
  if (outcome != statemachine::SubmitOutcome::kAccepted) return history_.pop_back();
  encode(request, body);
}

void NativeClient::poll(std::vector<const Transaction*>& ended) {
  using statemachine::SessionState;
  constexpr std::uint32_t kWindow = 256;
  constexpr std::uint32_t kBudget = 64;
  if (!session_) {
    if (const auto opened = client_.open_session(kWindow)) session_ = opened.value();
  } else if (const SessionState state = client_.session_state(*session_);
             state == SessionState::kExpired || state == SessionState::kRefused) {
    client_.close_session(*session_, clock_.now());
    session_.reset();
    --connection_;
  }
  for (int turn = 0; turn < 16 && client_.poll(clock_.now(), kBudget).work != 0;) ++turn;
  ended.insert(ended.end(), ended_.begin(), ended_.end());
  ended_.clear();
}

void NativeClient::on_completions(std::span<const statemachine::Completion> completions, Nanos) {
  for (const statemachine::Completion& completion : completions) {
    Transaction& transaction = history_[completion.tag - 1];
    transaction.ended = run_time();
    transaction.outcome = outcome_of(completion, transaction.accesses[0]);
    if (transaction.outcome != Outcome::kAnswered) transaction.error = to_string(completion.status);
    ended_.push_back(&transaction);
  }
}

}  // namespace annulus::chaos
