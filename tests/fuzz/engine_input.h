// Turns arbitrary bytes into indexed batches, damages these, and has replicas with different
// workers execute them. The fuzz target and a seeded unit test share it.
#pragma once

#include <algorithm>
#include <array>
#include <span>
#include <string>
#include <vector>

#include "tests/support/engine_replica.h"

namespace annulus::statemachine {

class EngineInput {
 public:
  explicit EngineInput(std::span<const std::byte> input) : input_(input) {}

  /// Executes the input: as batches that it describes, as a batch itself, and as commands on names.
  bool replicas_agree() {
    for (std::uint64_t opener = 1; opener <= 2; ++opener) {
      execute(plain_batch({{0, opener, open_body(64, 16, true), kSystemService}}, values_ + 1));
      sessions_[opener - 1] = replicas_[0].sessions().records().back().id;
    }
    while (used_ < input_.size()) execute(damaged(with_index(next_batch())));
    Bytes whole = plain_batch({}, values_ + 1);
    const std::size_t free_bytes = offsetof(BatchHeader, proposer);  // the version and the count
    if (input_.size() >= free_bytes && input_.size() < Replica::kValueBytesMax - whole.size()) {
      std::copy_n(input_.begin(), free_bytes, whole.begin());
      append_bytes(whole, input_.subspan(free_bytes));
      execute(whole);
    }
    try_names();
    const StateHashes expected = replicas_[0].hashes();
    return std::ranges::all_of(replicas_, [&](Replica& replica) {
      const StateHashes hashes = replica.hashes();
      return raw(hashes.executed) == values_ && hashes.kept == expected.recomputed &&
             hashes.recomputed == expected.recomputed && replica.answers == replicas_[0].answers;
    });
  }
  std::uint64_t refused_commands() const {
    return replicas_[0].count(WorkerCounter::kMalformedCommands);
  }

 private:
  /// 0 once the input is used up.
  std::uint32_t next_byte() {
    return used_ < input_.size() ? static_cast<std::uint32_t>(input_[used_++]) : 0;
  }

  TestCommand next_command() {
    using kv::KvOp;
    const std::uint32_t kind = next_byte() % 11;
    const std::uint32_t number = next_byte();
    const std::string key = std::to_string(number % 16);
    const std::string other = std::to_string(number / 16);
    const Bytes increment = kv_body(KvOp::kIncrement, key, "", 1);
    const Bytes insert = to_bytes(btree::insert_body(std::uint64_t{1} << number % 64, other));
    const std::array<TestCommand, 11> commands{{
        {.body = kv_body(KvOp::kPut, key, other)},
        {.body = increment},
        {.body = kv_body(KvOp::kRead, key), .flags = kReadOnly},
        {.body = kv_items(KvOp::kReadMany, {key, other}), .flags = kReadOnly},
        {.body = kv_items(KvOp::kPutMany, {key, "1", other, "2"})},
        {.body = kv_items(KvOp::kMove, {key, other})},
        {.body = kv_body(KvOp::kTime, "", "", number)},
        {.body = insert, .service = kBtree},
        {.body = to_bytes(key), .service = kJournal},
        {.body = atomic_body({{kKv, increment}, {kKv, increment}}), .service = kSystemService},
        {.body = atomic_body({{kKv, increment}, {kBtree, insert}}), .service = kSystemService},
    }};
    return commands[kind];
  }

  /// It goes on from where the sessions are, so that most batches are taken by their index.
  Bytes next_batch() {
    std::array<std::uint64_t, 2> next{};
    for (std::size_t i = 0; i < next.size(); ++i) {
      const SessionRecord* const record = replicas_[0].sessions().find(sessions_[i]);
      next[i] = record == nullptr ? 1 : record->next.get();
    }
    std::vector<TestCommand> commands(1 + next_byte() % 8);
    for (std::size_t i = 0; i < commands.size(); ++i) {
      TestCommand& command = commands[i] = next_command();
      command.session = sessions_[i % 2];
      command.acked_below = command.sequence = next[i % 2];
      if (command.flags == 0) ++next[i % 2];
    }
    return plain_batch(commands, values_ + 1);
  }

  void try_names() {
    ++values_;
    for (Replica& replica : replicas_) {
      replica.push_upgrade(consensus::Versions::at_level(consensus::kNewestLevel), values_);
    }
    const auto opens = static_cast<std::uint8_t>(SystemCommand::kOpenNamedSession);
    Bytes request = system_body(OpenNamedSession{{opens, 1, 16, 64}, 0});
    append_bytes(request, input_.first(input_.size() % (kSessionNameBytesMax + 9)));
    execute(plain_batch({{0, 3, request, kSystemService}}, values_ + 1));
    const std::uint64_t session = replicas_[0].sessions().records().back().id;
    used_ = 0;
    for (std::uint64_t sequence = 1; used_ < input_.size() && sequence <= 4; ++sequence) {
      const std::uint32_t how = next_byte();
      Bytes body{static_cast<std::byte>(opens + how % 3)};
      if (how >= 64) body.resize(sizeof(SystemHead));
      while (body.size() < 8 * (1 + how / 3 % 3)) body.push_back(std::byte(next_byte()));
      execute(
          plain_batch({{how % 3 == 0 ? 0 : session, sequence, body, kSystemService}}, values_ + 1));
    }
  }

  /// Most changes hit the index.
  Bytes damaged(Bytes batch) {
    BatchIndex index;
    if (!find_index(batch, index)) return batch;
    for (std::uint32_t changes = next_byte() % 4; changes != 0; --changes) {
      const std::uint32_t how = next_byte();
      const std::size_t first = how % 4 == 0 ? sizeof(BatchHeader) : index.commands_end;
      const std::uint32_t place = next_byte() * 4 + how / 64;
      std::byte& hit = batch[first + place % (batch.size() - first)];
      const std::uint32_t bits = next_byte();
      hit ^= static_cast<std::byte>(bits < 128 ? 1U << bits % 8 : bits);
    }
    return batch;
  }

  /// A replica exits on purpose if another one reports a memory limit that it cannot follow.
  static bool has_limit_command(const Bytes& batch) {
    std::vector<Command> commands(kCommandsPerBatchMax);
    std::uint32_t count = 0;
    return parse_batch(batch, commands, count) &&
           std::any_of(commands.begin(), commands.begin() + count, [](const Command& command) {
             return command.header->service == kSystemService &&
                    system_kind(command.body) == SystemCommand::kLimit;
           });
  }

  void execute(const Bytes& batch) {
    if (has_limit_command(batch)) return;
    ++values_;
    for (Replica& replica : replicas_) {
      for (const DeliveryKind kind : {DeliveryKind::kProposed, DeliveryKind::kDecided}) {
        replica.push(batch, value_id(values_), values_, kind);
        replica.poll();
      }
    }
  }

  const std::span<const std::byte> input_;
  std::size_t used_ = 0;
  std::uint64_t values_ = 0;
  std::array<std::uint64_t, 2> sessions_{};
  std::array<Replica, 3> replicas_{Replica(0),
                                   Replica(0, {.workers = 4, .speculate = Speculate::kEverything}),
                                   Replica(0, {.workers = 3, .execution = "bitmap"})};
};

}  // namespace annulus::statemachine
