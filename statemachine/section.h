// Neighbouring commands of one value and one service that are executed beside others: where they
// are in the order, and what they were answered. The first worker fills and collects it.
#pragma once

#include <array>
#include <bit>
#include <cstdint>
#include <span>

#include "consensus/delivery.h"
#include "statemachine/batch.h"
#include "statemachine/execution/ownership.h"
#include "statemachine/executor.h"
#include "statemachine/session_table.h"

namespace annulus::statemachine {

/// A value that is being executed and answered.
struct OpenValue {
  consensus::Delivery delivery;  // holds its bytes
  const BatchHeader* header = nullptr;
  consensus::Instance instance{};
  bool replying = false;
};

class Section {
 public:
  static constexpr std::uint32_t kCommandsMax = 64;
  /// Commands of one run are executed by one worker, in order, as one call of the service.
  static constexpr std::uint32_t kRunsMax = kCommandsMax;
  /// Open at a time. Enough to keep the others busy while the first worker collects; few, so that
  /// what they write is still in the caches when it does.
  static constexpr std::uint32_t kOpenMax = 8;

  /// `memory` has room for kCommandsMax replies, each with its ReplyEntry. `slot`: which of the
  /// open ones it is.
  void set_up(std::uint32_t slot, SessionTable& sessions, dataplane::Slice memory,
              std::uint32_t reply_bytes_max) {
    slot_ = slot;
    sessions_ = &sessions;
    replies = std::move(memory);
    reply_bytes_max_ = reply_bytes_max;
  }

  OpenValue value;     // in the first of its value
  bool first = false;  // of its value
  bool last = false;
  bool replying = false;
  /// All commands touch what several workers own, and each executes its part of them.
  bool divided = false;
  dataplane::Slice replies;

  void add(const Plan& plan, const Route& route, std::uint32_t run) {
    plans_[count_] = plan;
    routes_[count_] = route;
    runs_[count_] = static_cast<std::uint16_t>(run);
    ranks_[count_++] = sizes_[run]++;
    busy_ |= std::uint64_t{1} << run;
  }
  void clear() {
    sizes_.fill(0);
    divided = false;
    busy_ = 0;
    count_ = 0;
  }
  std::uint32_t count() const { return count_; }
  const Plan& plan(std::uint32_t i) const { return plans_[i]; }
  const Route& route(std::uint32_t i) const { return routes_[i]; }
  std::uint32_t slot() const { return slot_; }

  /// Has the commands of each run lie side by side. They are of `batch`.
  void line_up(std::span<const Command> batch) {
    std::uint32_t start = 0;
    for (std::uint64_t left = busy_; left != 0; left &= left - 1) {
      const int run = std::countr_zero(left);
      starts_[run] = static_cast<std::uint16_t>(start);
      start += sizes_[run];
    }
    for (std::uint32_t i = 0; i < count_; ++i) {
      const std::uint32_t place = starts_[runs_[i]] + std::uint32_t{ranks_[i]};
      commands_[place] = batch[plans_[i].command];
      in_runs_[place] = plans_[i];
    }
  }
  /// The same, after each command was made a run of its own, with its number.
  void line_up_singly(std::span<const Command> batch) {
    for (std::uint32_t i = 0; i < count_; ++i) {
      starts_[i] = static_cast<std::uint16_t>(i);
      sizes_[i] = 1;
      commands_[i] = batch[plans_[i].command];
      in_runs_[i] = plans_[i];
    }
    busy_ = count_ == kRunsMax ? ~std::uint64_t{0} : (std::uint64_t{1} << count_) - 1;
  }
  /// The same for all workers: each has a run, if it owns anything. There is room for that.
  void line_up_divided(std::span<const Command> batch, const Ownership& ownership,
                       std::uint32_t workers) {
    busy_ = 0;
    std::uint32_t place = 0;
    for (std::uint32_t worker = 0; worker < workers; ++worker) {
      classes_[worker] = ownership.classes_of(worker);
      if (classes_[worker].first > classes_[worker].last) continue;
      busy_ |= std::uint64_t{1} << worker;
      starts_[worker] = static_cast<std::uint16_t>(place);
      sizes_[worker] = static_cast<std::uint16_t>(count_);
      for (std::uint32_t i = 0; i < count_; ++i, ++place) {
        commands_[place] = batch[plans_[i].command];
        in_runs_[place] = {};
      }
    }
  }
  /// A bit for each run that has commands.
  std::uint64_t busy() const { return busy_; }
  OwnedRun run(OwnedService& service, std::uint32_t run) {
    const std::uint32_t start = starts_[run];
    return {.service = &service,
            .sessions = sessions_,
            .commands = &commands_[start],
            .plans = &in_runs_[start],
            .entries = &entries_[start],
            .replies = replies.mutable_data() + offset_of(start),
            .answers = &answers_[run],
            .count = sizes_[run],
            .reply_bytes_max = reply_bytes_max_,
            .replying = replying,
            .divided = divided,
            .classes = classes_[run]};
  }

  /// Once executed: what a run was answered, and where in `replies` it lies.
  const Answers& answers(std::uint32_t run) const { return answers_[run]; }
  std::uint32_t answers_at(std::uint32_t run) const { return offset_of(starts_[run]); }
  /// Of a divided one: a command, and what a worker answered to its part.
  const Command& command(std::uint32_t i) const { return commands_[i]; }
  PartAnswer part(std::uint32_t run, std::uint32_t i) const {
    const Replies::Entry& entry = entries_[starts_[run] + i];
    return {classes_[run], entry.status,
            replies.bytes().subspan(answers_at(run) + entry.offset, entry.bytes)};
  }

 private:
  std::uint32_t offset_of(std::uint32_t place) const {
    return place * static_cast<std::uint32_t>(sizeof(ReplyEntry) + padded(reply_bytes_max_));
  }

  std::uint32_t slot_ = 0;
  std::uint32_t count_ = 0;
  std::uint64_t busy_ = 0;
  SessionTable* sessions_ = nullptr;
  std::uint32_t reply_bytes_max_ = 0;
  // Not in bytes, which the compiler would have to take for parts of anything else.
  // In order.
  std::array<Plan, kCommandsMax> plans_;
  std::array<Route, kCommandsMax> routes_;
  std::array<std::uint16_t, kCommandsMax> runs_;
  std::array<std::uint16_t, kCommandsMax> ranks_;  // in its run
  // By run.
  std::array<std::uint16_t, kRunsMax> sizes_{};
  std::array<std::uint16_t, kRunsMax> starts_{};
  std::array<Answers, kRunsMax> answers_;
  std::array<KeyClasses, kRunsMax> classes_;  // if it is divided
  // Run after run.
  std::array<Command, kCommandsMax> commands_;
  std::array<Plan, kCommandsMax> in_runs_;
  std::array<Replies::Entry, kCommandsMax> entries_;
};

}  // namespace annulus::statemachine
