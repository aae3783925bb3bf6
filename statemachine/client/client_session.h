// A client's view of one session. It numbers the commands, and tracks which writes were answered,
// so that each header can tell the cluster which cached answers it may drop.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <string>

#include "statemachine/batch/stream_reads.h"
#include "statemachine/client.h"

namespace annulus::statemachine {

constexpr std::uint32_t raw(SessionHandle handle) { return static_cast<std::uint32_t>(handle); }
constexpr std::uint8_t raw(SystemCommand kind) { return static_cast<std::uint8_t>(kind); }

/// What a named session has besides. The numbers are those of the caller.
struct ClientSessionName {
  std::string text;
  bool takes_over = false;   // Otherwise it is opened only if `holder` is still the last one.
  std::uint64_t holder = 0;  // for OpenNamedSession
  CommandStatus refusal = CommandStatus::kOk;
  bool is_stopped = false;          // A write may not have been executed, so no other one is sent.
  std::uint64_t last_executed = 0;  // before it was opened
  std::uint64_t last_submitted = 0;
  std::uint64_t next_sequenced = 0;  // The cluster gives this number to the next sequence.
};

struct ClientSession {
  SessionState state = SessionState::kClosed;
  bool requested = false;  // A request to open or close it is in flight.
  bool queued = false;     // It is in the queue of sessions that may need such a request.
  bool closing = false;    // The user has closed it.
  /// A write was given up, or was sent again behind later ones. Replicas skip the writes after such
  /// a gap until those are sent again too, so the session takes no more until all are answered.
  bool settling = false;
  bool sends_pieces = false;  // No command may overtake a long one whose pieces are being sent.
  bool awaits_turn = false;   // It is in a queue of the sessions that hold a costly command.
  std::uint16_t reply_bytes = 0;
  std::uint32_t window = 0;
  std::uint32_t outstanding = 0;
  std::uint32_t held = 0;       // These commands are in HeldCommands, and are not yet outstanding.
  std::uint64_t id = 0;         // in the cluster, once ready
  std::uint64_t opened_id = 0;  // It keeps the id after the request to close the session.
  std::uint64_t opener_sequence = 0;
  std::uint64_t next = 1;         // sequence of the next write
  std::uint64_t write_last = 0;   // the last sequence that no read has taken
  std::uint32_t reads = 0;        // since the last write
  std::uint64_t acked_below = 1;  // Every write below it was answered or given up.
  Nanos last_write = 0;
  std::uint64_t* answered = nullptr;  // a bit for each sequence, modulo the window
  std::unique_ptr<ClientSessionName> name = {};
  bool is_of_task = false;
  ClientTask* task = nullptr;  // It is null again once the task has been detached.

  /// Whether the session takes no command behind `further` others.
  bool window_full(std::uint32_t further = 0) const {
    return settling || next - acked_below + further >= window || outstanding + further >= window;
  }
  void mark_expired() {
    if (state == SessionState::kReady) state = SessionState::kExpired;
  }
  /// A command has ended that the cluster may not have executed, or has had no memory for.
  void stop_if_named() {
    if (name == nullptr) return;
    name->is_stopped = true;
    mark_expired();
  }

  std::uint64_t take_sequence() {
    ++outstanding;
    reads = 0;
    return next++;
  }
  /// Returns the CommandHeader::acked_distance of a new read.
  std::uint16_t take_read() {
    ++outstanding;
    return read_place(next, reads++);
  }
  /// The CommandHeader::acked_distance of a write (T9).
  std::uint16_t acked_distance(std::uint64_t sequence) const {
    return static_cast<std::uint16_t>(sequence - acked_below);
  }
  /// The CommandHeader::acked_distance of read `number` before the write `sequence`.
  std::uint16_t read_place(std::uint64_t sequence, std::uint32_t number) const {
    // A higher number would look like the mark of a positioned read.
    constexpr std::uint32_t kNumberMax = kAtOrBeforePosition - kNoWriteAwaited - 1;
    return static_cast<std::uint16_t>(std::min(number & (kNoWriteAwaited - 1U), kNumberMax) |
                                      (acked_below >= sequence ? kNoWriteAwaited : 0));
  }
  /// The header of a command of kSystemService that refers to the write `sequence`.
  CommandHeader system_header(std::uint64_t sequence) const {
    return {.session = id, .sequence = sequence, .acked_distance = acked_distance(sequence)};
  }
  /// Ends a write that may never be executed.
  void give_up(std::uint64_t sequence) {
    settling = true;
    on_answered(sequence);
  }
  void on_read_answered() {
    if (--outstanding == 0) settling = false;
  }
  void on_answered(std::uint64_t sequence) {
    on_read_answered();
    if (sequence != acked_below) {
      answered[(sequence & (window - 1)) / 64] |= bit(sequence);
      return;
    }
    for (++acked_below; acked_below < next; ++acked_below) {
      std::uint64_t& word = answered[(acked_below & (window - 1)) / 64];
      if ((word & bit(acked_below)) == 0) break;
      word &= ~bit(acked_below);
    }
  }

 private:
  std::uint64_t bit(std::uint64_t sequence) const {
    return std::uint64_t{1} << (sequence & (window - 1) & 63);
  }
};

}  // namespace annulus::statemachine
