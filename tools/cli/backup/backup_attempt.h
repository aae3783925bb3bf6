// One attempt to copy the state of a running cluster as of one instance, from the replicas of a
// plan; recovery/transfer/backup_marker.h describes the steps. `annulus backup` makes another
// attempt if this one fails. It runs on the calling thread, and blocks.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "consensus/wire/version_handshake.h"
#include "recovery/backup/backup_writer.h"
#include "tools/cli/backup/source_link.h"

namespace annulus::tools {

class BackupAttempt {
 public:
  /// The references outlive it. `links` has links, or leads to a server that has them.
  BackupAttempt(const Config& config, const statemachine::UnitTable& units, const BackupPlan& plan,
                std::unique_ptr<dataplane::Transport> links);
  BackupAttempt(const BackupAttempt&) = delete;
  BackupAttempt& operator=(const BackupAttempt&) = delete;
  /// Ends the leases.
  ~BackupAttempt();

  /// Gets a root of each source, in the order of the plan, all as of instance().
  Result<std::vector<recovery::GroupRoot>> take_roots(Nanos patience);
  consensus::Instance instance() const { return instance_; }
  /// The identity that the sources have sent with their roots, if they have one.
  consensus::FoundingId founding() const { return founding_; }
  /// Copies the extents that the writer lacks, and returns their bytes. A rate of 0 is no limit.
  Result<std::uint64_t> copy(const std::vector<recovery::GroupRoot>& roots,
                             recovery::BackupWriter& writer, std::uint64_t bytes_per_second);

  /// After a failure: whether another attempt would fail as well.
  bool is_hopeless() const { return is_hopeless_; }
  /// After a failure: the replica that has caused it, or null.
  const BackupSource* culprit() const { return culprit_; }
  /// After a failure: whether the process of that replica may have ended during the attempt.
  bool may_culprit_have_ended() const { return may_culprit_have_ended_; }

 private:
  Status step();
  void receive(const consensus::Received& in, Nanos now);
  Status hear_greetings();
  Status prepare(Nanos deadline);
  Status order_marker(Nanos deadline);
  Error blame(const SourceLink& link, const std::string& what);

  const Config& config_;
  const statemachine::UnitTable& units_;
  const std::vector<dataplane::Endpoint> acceptors_;
  const consensus::Configuration greeted_;  // the sources, as the handshake's only members
  dataplane::BufferPool marker_buffers_;
  const std::unique_ptr<dataplane::Transport> links_;  // may hold markers, so it ends before them
  consensus::VersionHandshake handshake_;
  consensus::Port port_;
  consensus::Effects effects_;
  dataplane::TscClock clock_;
  std::deque<SourceLink> sources_;
  bool are_settings_compared_ = false;
  std::map<dataplane::Endpoint, std::string> refusals_;  // why sources ignore this backup
  std::uint64_t markers_sent_ = 0;
  consensus::Instance instance_{};
  consensus::FoundingId founding_ = consensus::kNoFounding;
  bool is_hopeless_ = false;
  const BackupSource* culprit_ = nullptr;
  bool may_culprit_have_ended_ = false;
};

}  // namespace annulus::tools
