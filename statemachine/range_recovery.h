// What a replica has still to fetch from its peers. It has their directory (sessions, clocks, and
// the services that have no ranges) and executes from there on, while ranges of key classes come
// one by one, each as its giver has it just then. No old command is needed, and none waits.
//
// Rules:
// - A command whose ranges are all here is executed and answered. Another is answered by a peer,
//   and the range that it lacks is asked for next.
// - From the moment a range is asked for, its commands are kept; its copy is no earlier than that.
//   Those after the copy's position are executed on it, each at the moment of its turn.
// - Where the keys of a command need each other, and some are missing, nobody here knows its
//   outcome: the others are fetched anew.
// - What was answered meanwhile comes last, with ranges of a peer's sessions.
// - Ranges are given up for a whole copy if a command changes all of them, if it cannot be told
//   whether there is room for one, and if they are lost as fast as they come. So it never loops.
//
// Part of the worker.
#pragma once

#include <string>
#include <vector>

#include "statemachine/put_off.h"
#include "statemachine/range_copy.h"

namespace annulus::statemachine {

class RangeRecovery {
 public:
  struct Options {
    std::uint64_t range_bytes = 0;  // about; but one key class at least
    std::uint64_t kept_bytes = 0;   // of commands, at most
    std::uint64_t first_name = 0;   // of copies: none of an earlier recovery has one from here on
  };
  /// `replies` is written to, and not read.
  RangeRecovery(const StateParts& parts, std::span<const LeftOut> left_out, const Options& options,
                consensus::RangeExchange& exchange, Replies& replies);

  /// Whether the ranges of a command, or of a part of one, are here.
  bool has(const AtomicCommand& command);
  /// Before one takes effect that writes, whether they are or not.
  void reserve(const AtomicCommand& command);
  /// It takes effect on what is here or on its way, and its answer is not known.
  void apply(const AtomicCommand& command, consensus::Instance instance);
  /// The same is to be fetched of a command of this session.
  void lack_answer(std::uint64_t session) { unanswered_ |= 1u << session % kSessionClasses; }

  /// Between values: asks for ranges, installs a segment, or executes some of what was kept. False
  /// if there was nothing to do.
  bool step(consensus::Instance executed);
  void give_up(const std::string& why) { status_ = Error{why}; }
  const Status& status() const { return status_; }

  /// Of services. Without any, all commands are executed as ever.
  std::uint32_t classes_missing() const { return classes_missing_; }
  std::uint64_t bytes_missing() const { return bytes_missing_; }
  std::uint64_t commands_kept() const { return commands_kept_; }
  /// Ranges that were here or on their way, and are fetched anew.
  std::uint32_t lost() const { return lost_; }
  bool whole() const { return status_ && classes_missing_ == 0 && unanswered_ == 0; }

 private:
  enum class Stage : std::uint8_t { kMissing, kAsked, kInstalling, kHere };
  struct Range {
    std::uint8_t service = 0;
    KeyClasses classes;
    Stage stage = Stage::kMissing;
    std::uint64_t name = 0;      // of its copy
    std::uint64_t wanted = 0;    // by a command last, as a turn
    consensus::Instance from{};  // an earlier copy is of no use
    std::uint64_t grown = 0;     // of its domain, when it was asked for
    PutOffQueue kept;            // without a body: the clock moved on
  };
  struct Domain {
    OwnedService* service = nullptr;  // null: all of it is here
    std::uint32_t first = 0;          // of its ranges
    std::uint32_t width = 0;          // key classes in each
    std::uint64_t class_bytes = 0;
    std::uint64_t grown = 0;    // by all commands since the directory, at most
    std::uint64_t allowed = 0;  // up to there none can lack room
  };

  void add_ranges(std::uint8_t service, std::uint32_t classes, std::uint64_t bytes);
  bool find_ranges(const AtomicCommand& command);
  void move_on(const AtomicCommand& command, consensus::Instance instance);
  void execute(const Range& range, std::span<const std::byte> body);
  void keep(Range& range, std::span<const std::byte> body, consensus::Instance instance);
  void drop_kept(Range& range, std::uint32_t count);
  void enter(Range& range, Stage stage);
  void lose(Range& range);
  bool lacks(const Range& range) const;
  bool ask(consensus::Instance executed);
  bool take(consensus::Instance executed);
  Status install(const Range& range);
  void replay(Range& range);

  const StateParts parts_;
  const Options options_;
  consensus::RangeExchange& exchange_;
  Replies& replies_;
  std::vector<Domain> domains_;  // by service
  std::vector<Range> ranges_;
  std::uint32_t classes_missing_ = 0;
  std::uint64_t bytes_missing_ = 0;
  std::uint32_t unanswered_ = 0;  // a bit for each class of sessions
  std::uint32_t asked_ = 0;       // ranges
  std::uint32_t lost_ = 0;
  std::uint64_t commands_kept_ = 0;
  std::uint64_t bytes_kept_ = 0;
  std::uint64_t names_;
  std::uint64_t turn_ = 0;
  std::vector<std::uint32_t> found_;  // ranges of one command

  Range* installing_ = nullptr;
  consensus::RangeCopy copy_;         // of that
  std::span<const std::byte> left_;   // of its bytes
  std::vector<SegmentId> installed_;  // of the key class that they begin with
  std::vector<std::byte> spare_;      // the memory of the one before
  Status status_;
};

}  // namespace annulus::statemachine
