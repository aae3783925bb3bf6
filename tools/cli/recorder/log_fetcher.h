// Pulls the decided values from one acceptor at a time, in order. It is no member of the cluster,
// so nothing waits for it. From each new source it first pulls the last recorded value again, which
// shows whether the cluster still has the backup's history. The recorder's main thread owns it.
#pragma once

#include <array>
#include <optional>
#include <string>

#include "consensus/wire/assembly.h"
#include "consensus/wire/version_handshake.h"
#include "recovery/archive/archive_log.h"
#include "tools/cli/recorder/acceptor_poll.h"
#include "tools/cli/recorder/recorder_clock.h"

namespace annulus::tools {

class LogFetcher {
 public:
  struct Options {
    std::uint64_t cluster = 0;
    consensus::SettingsFingerprint fingerprint = {};
    std::uint64_t epoch = 0;  // It differs with each start.
    std::uint32_t value_bytes_max = 0;
  };

  /// The links and the clock outlive it.
  LogFetcher(const Options& options, consensus::Configuration members, dataplane::Transport& links,
             RecorderClock& clock);
  LogFetcher(const LogFetcher&) = delete;
  LogFetcher& operator=(const LogFetcher&) = delete;

  /// It fetches nothing until this is called.
  void continue_after(const recovery::ArchiveRecord& last);
  /// Sleeps until something arrives, but for a few milliseconds at most.
  void wait();
  /// Takes what has arrived, and sends what is due. Fails if no acceptor has answered for some
  /// seconds.
  Status step(const BackupStanding& standing);
  /// Returns the next value if it has arrived. Its bytes are valid until the next call.
  std::optional<recovery::ArchiveRecord> next();

  const AcceptorPoll& poll() const { return poll_; }
  /// Whether an acceptor has what follows the last value, and agrees on that value.
  bool is_following() const { return source_ && wanted_ == next_; }
  bool has_other_history() const { return has_other_history_; }
  /// A recent calendar time up to which next() has returned all that was decided.
  std::optional<std::int64_t> complete_at_us() const;

 private:
  static constexpr std::uint32_t kWindow = 128;

  consensus::Assembly& slot(consensus::Instance instance) {
    return slots_[raw(instance) % kWindow];
  }
  std::size_t receive();
  void on_value(const consensus::Received& in);
  bool has_next(const AcceptorPoll::Answer* answer) const;
  bool is_source_good() const;
  void choose_source();
  void pull();
  std::int64_t earliest_us(consensus::Instance instance) const;

  const consensus::SettingsFingerprint fingerprint_;
  consensus::Configuration members_;
  dataplane::Transport& links_;
  RecorderClock& clock_;
  dataplane::BufferPool buffers_;
  consensus::VersionHandshake handshake_;
  consensus::Port port_;
  consensus::Effects effects_;
  AcceptorPoll poll_{members_};
  std::string refusal_;  // why an acceptor cannot be used
  Nanos now_ = 0;
  bool is_idle_ = false;  // The last step has received nothing.

  std::optional<AcceptorPoll::Answer> source_;  // as of when it was chosen
  std::size_t source_turn_ = 0;
  Nanos waiting_since_ = 0;
  Nanos pull_again_at_ = 0;

  consensus::Instance next_{};
  consensus::Instance wanted_{};  // is next_ - 1 while the source has not confirmed `last_`
  consensus::Instance pulled_below_{};
  std::array<consensus::Assembly, kWindow> slots_;
  consensus::Assembly last_;
  std::uint32_t recent_bytes_ = 0;  // of a long one among the recent values
  bool has_other_history_ = false;
};

}  // namespace annulus::tools
