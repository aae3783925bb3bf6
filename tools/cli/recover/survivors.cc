#include "tools/cli/recover/survivors.h"

#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>

#include "consensus/membership/address_book.h"
#include "consensus/verification/order_history.h"
#include "dataplane/hash.h"
#include "dataplane/random_epoch.h"
#include "node/assembly/log_file.h"
#include "node/assembly/node_checkpoint.h"
#include "node/assembly/recorded_settings.h"
#include "node/assembly/version_support.h"
#include "node/config/partitions.h"
#include "recovery/directory.h"
#include "tools/cli/recover/log_writer.h"

namespace annulus::tools {
namespace {

std::string instance_before(consensus::Instance next) {
  return "instance " + std::to_string(raw(next) - 1);
}

const char* fate_of(CheckpointUse use) {
  switch (use) {
    case CheckpointUse::kKept:
      return "is kept";
    case CheckpointUse::kNoMember:
      return "is NOT USED, because the surviving logs do not list the replica as a member";
    case CheckpointUse::kOtherPartitions:
      return "is NOT USED, because it lacks partitions that the replica is to hold";
    case CheckpointUse::kAhead:
      return "is NOT USED, because the logs cannot bring the other partitions as far";
    case CheckpointUse::kOtherHistory:
      return "is NOT USED, because it may contain other commands than the surviving logs";
    case CheckpointUse::kIncomplete:
      return "is NOT USED, because an earlier release wrote it, and it needs decided values that "
             "the logs lack";
  }
  return "";
}

/// Root may run the command for nodes that run as another user. A missing file is left missing.
Status copy_owner(const std::string& from, const std::string& to) {
  struct stat about {};
  if (geteuid() != 0 || stat(from.c_str(), &about) != 0) return {};
  if (lchown(to.c_str(), about.st_uid, about.st_gid) == 0 || errno == ENOENT) return {};
  return Error{to + ": cannot be given to the owner of " + from + ": " + std::strerror(errno)};
}

Status record_new_id(const NodeConfig& node, std::uint64_t id) {
  if (Status recorded = record_cluster_id(node.directory, id); !recorded) return recorded;
  return copy_owner(node.directory, node.directory + "/settings");
}

/// Until the members have changed, only the file says who they are and what a majority is.
Status expect_initial_members(const std::vector<StoppedLog>& logs,
                              const consensus::Configuration& initial_members) {
  bool differ = false;
  for (const StoppedLog& log : logs) {
    if (!log.known().configuration.empty()) return {};
    differ |= log.known().incarnation == 0 &&
              log.identity().members != initial_members_hash(initial_members);
  }
  if (!differ) return {};
  return Error{
      "the file lists other acceptors than the cluster was created with. Put the tables of the "
      "lost ones back, and give new ones 'joins = true'"};
}

Status replace_log(const std::string& path, const std::string& draft, const std::string& former) {
  if (Status owned = copy_owner(path, draft); !owned) return owned;
  std::error_code failure;
  std::filesystem::remove(former, failure);
  if (!failure) std::filesystem::create_hard_link(path, former, failure);
  if (!failure) std::filesystem::rename(draft, path, failure);
  if (failure) {
    return Error{path + ": cannot be replaced (" + failure.message() +
                 "); run the command again as the user that owns the directory"};
  }
  return recovery::sync_directory(std::filesystem::path(path).parent_path());
}

}  // namespace

std::string former_log_path(const NodeConfig& acceptor, std::uint64_t former) {
  return log_path(acceptor) + ".of-cluster-" + std::to_string(former);
}

Result<Survivors> Survivors::open(const ClusterConfig& cluster,
                                  const std::vector<const NodeConfig*>& nodes) {
  Survivors survivors(cluster);
  if (Status opened = survivors.open_logs(nodes); !opened) return opened.error();
  for (const NodeConfig* node : nodes) {
    if (node->kind != NodeKind::kReplica) continue;
    if (Status opened = survivors.open_checkpoint(*node); !opened) return opened.error();
  }
  if (Status same = survivors.expect_one_founding(); !same) return same.error();
  if (Status same = survivors.expect_one_history(); !same) return same.error();
  return survivors;
}

Status Survivors::expect_one_founding() const {
  std::vector<std::pair<const NodeConfig*, consensus::FoundingId>> found;
  found.reserve(acceptors_.size() + replicas_.size());
  for (const NodeConfig* node : acceptors_)
    found.emplace_back(node, logged_founding(*cluster_, *node));
  // A checkpoint that an interrupted recovery has handed over counts as no founding.
  for (const Replica& each : replicas_) {
    found.emplace_back(each.node, checkpointed_founding(*cluster_, *each.node));
  }
  for (const auto& [node, founding] : found) {
    for (const auto& [other, its_founding] : found) {
      if (!are_different(founding, its_founding)) continue;
      return Error{node->directory + " and " + other->directory +
                   " hold different commands, because they are from different foundings of the "
                   "cluster. Leave the wrong one out of --name"};
    }
  }
  return {};
}

/// Running nodes refuse data of another cluster with the same id by the hash of the order. A
/// recovery drops that hash, so this is the last chance to notice.
Status Survivors::expect_one_history() {
  std::vector<std::pair<const NodeConfig*, consensus::OrderMark>> marks;
  marks.reserve(files_.size() + replicas_.size());
  for (std::size_t i = 0; i < files_.size(); ++i) {
    marks.emplace_back(acceptors_[i], files_[i].known().mark);
  }
  for (const Replica& each : replicas_) marks.emplace_back(each.node, each.file.intact()->mark);
  for (std::size_t log = 0; log < files_.size(); ++log) {
    for (std::size_t other = log + 1; other < marks.size(); ++other) {
      const Result<bool> differ = contradict(marks[log].second, marks[other].second);
      if (!differ) return differ.error();
      if (!*differ) continue;
      return Error{marks[log].first->directory + " and " + marks[other].first->directory +
                   " hold different commands for the same instances, so one of them is from "
                   "another cluster with the same id, or from before a restore. Leave that one out "
                   "of --name"};
    }
  }
  return {};
}

/// Returns true if the decided values between two marks do not lead from one to the other, and
/// false if they do or if the marks cannot be compared.
Result<bool> Survivors::contradict(consensus::OrderMark from, consensus::OrderMark to) {
  if (to.below < from.below) std::swap(from, to);
  // A log's mark covers only decided values, and can be newer than what its records say is decided.
  consensus::Instance decided_below = logs_->decided_below();
  for (const StoppedLog& log : files_) {
    decided_below = std::max(decided_below, log.known().mark.below);
  }
  if (from.hash == consensus::kNoOrderHash ||
      consensus::origin_of(from.hash) != consensus::origin_of(to.hash) ||
      to.below > decided_below) {
    return false;
  }
  consensus::OrderHistory history;
  history.restart(from.below);
  history.resume(from);
  std::vector<std::byte> bytes(cluster_->limits.value_bytes);
  while (history.below() < to.below) {
    const auto source = logs_->source_of(history.below());
    if (!source) return false;
    const auto record = files_[*source].read(history.below(), bytes);
    if (!record) return record.error();
    history.append(from_wire(record->value));
  }
  return history.mark() != to;
}

Status Survivors::open_logs(const std::vector<const NodeConfig*>& nodes) {
  std::vector<SurvivingLog> logs;
  for (const NodeConfig* node : nodes) {
    if (node->kind != NodeKind::kAcceptor) continue;
    const std::string path = log_path(*node);
    if (std::error_code failure; !std::filesystem::exists(path, failure) && !failure) {
      return Error{path + ": does not exist. Copy the directory of " + node->name +
                   " to this machine, or leave it out of --name if its log is lost"};
    }
    auto file = StoppedLog::open(path);
    if (!file) return file.error();
    if (file->identity().cluster != cluster_->id || file->identity().node != node->id) {
      return Error{path + ": belongs to acceptor " + std::to_string(raw(file->identity().node)) +
                   " of the cluster with id = " + std::to_string(file->identity().cluster) +
                   ", not to " + node->name + " of this one. Use the file that it last ran with"};
    }
    logs.push_back({node->id, file->known()});
    acceptors_.push_back(node);
    files_.push_back(std::move(file).value());
  }
  if (logs.empty()) {
    return Error{"--name lists no acceptor. If no acceptor's log is left, restore a backup"};
  }
  logs_.emplace(std::move(logs));
  std::vector<u64le> origin{cluster_->id, raw(logs_->end())};
  for (const NodeConfig* node : nodes) origin.emplace_back(raw(node->id));
  // The file takes positive ids of 63 bits.
  new_cluster_id_ = dataplane::hash_bytes(std::as_bytes(std::span(origin))) >> 1U | 1U;
  return {};
}

Status Survivors::open_checkpoint(const NodeConfig& node) {
  std::error_code failure;
  if (node.directory.empty() ||
      (!std::filesystem::exists(checkpoint_path(node), failure) && !failure)) {
    notes_ += node.name + ": has no checkpoint on this machine\n";
    return {};
  }
  auto file = StoppedCheckpoint::open(checkpoint_path(node));
  if (!file) return file.error();
  if (!file->intact()) {
    notes_ += node.name + (checkpoint_is_unused(node) ? ": has not written a checkpoint yet\n"
                                                      : ": its checkpoint is DAMAGED\n");
  } else if (file->state_id() != state_id(*cluster_) && file->state_id() != new_state_id()) {
    return Error{checkpoint_path(node) +
                 ": belongs to another cluster. If a recovery was interrupted, repeat it with the "
                 "same --name; otherwise leave out " +
                 node.name};
  } else {
    replicas_.push_back({&node, std::move(file).value()});
  }
  return {};
}

std::uint64_t Survivors::new_state_id() const {
  ClusterConfig recovered = *cluster_;
  recovered.id = new_cluster_id_;
  return state_id(recovered);
}

Result<RecoveryPlan> Survivors::plan() const {
  const consensus::Configuration initial_members = ring_configuration(*cluster_);
  if (Status listed = expect_initial_members(files_, initial_members); !listed)
    return listed.error();
  std::vector<SurvivingCheckpoint> checkpoints;
  checkpoints.reserve(replicas_.size());
  for (const Replica& each : replicas_) checkpoints.push_back(*each.file.intact());
  auto made = logs_->plan(initial_members, checkpoints);
  // A later level may have fields that this release would drop from the members.
  if (made && made->members.versions.level() > version_support({}).newest.level()) {
    return Error{"the cluster uses feature level " +
                 std::to_string(made->members.versions.level()) + ", and this release has " +
                 feature_levels_text() + "; run the command with the release that the nodes ran"};
  }
  if (made || notes_.empty()) return made;
  return Error{made.error().message + "\n" + notes_.substr(0, notes_.size() - 1)};
}

std::string Survivors::describe(const RecoveryPlan& plan) const {
  std::string text;
  for (std::size_t i = 0; i < acceptors_.size(); ++i) {
    text += acceptors_[i]->name + ": its log is decided up to " +
            instance_before(files_[i].known().chosen_below) + "\n";
  }
  for (std::size_t i = 0; i < replicas_.size(); ++i) {
    text += replicas_[i].node->name + ": its checkpoint of " +
            instance_before(replicas_[i].file.intact()->instance + 1) + " " +
            fate_of(plan.checkpoints[i]) + "\n";
  }
  text += notes_ + "\nKept: everything up to " + instance_before(plan.end) + ".\n";
  if (plan.end > logs_->end()) {
    text += "  The logs end at " + instance_before(logs_->end()) +
            ", and a checkpoint reaches further.\n";
  }
  if (plan.end > plan.certain_below) {
    text += "  The values after " + instance_before(plan.certain_below) +
            " are not known to be decided. They may include writes that timed out, and the lost "
            "acceptors may have decided others in their place.\n";
  }
  text += "May be lost: writes that were acknowledged after " +
          instance_before(plan.certain_below) + ". The logs cannot tell whether there were any.\n";
  if (const std::uint64_t dropped = logs_->count_from(plan.end); dropped != 0) {
    text += "  The logs hold " + std::to_string(dropped) +
            " later values behind a gap, which are dropped.\n";
  }
  for (std::size_t i = 0; i < replicas_.size(); ++i) {
    const SurvivingCheckpoint& checkpoint = *replicas_[i].file.intact();
    const consensus::Instance last = std::max(checkpoint.instance, checkpoint.last_instance);
    if (last < plan.end) continue;
    text += "WILL BE LOST: " + replicas_[i].node->name + " has executed up to " +
            instance_before(last + 1) + ", which is more than is kept. Save a copy of its " +
            "directory before you empty it.\n";
  }
  return text + "Members: " + acceptor().name +
         " becomes the only acceptor, and all replicas stay members.\n";
}

Status Survivors::write_log(const RecoveryPlan& plan, const std::string& path) {
  const NodeConfig& node = acceptor();
  const std::uint64_t incarnation =
      consensus::make_incarnation(node.id, static_cast<std::uint32_t>(dataplane::random_epoch()));
  const consensus::Configuration members =
      logs_->recovered_members(plan, {.endpoint = node.address, .incarnation = incarnation});
  LogWriter writer(cluster_->limits);
  Status created = writer.create(path, std::uint64_t{node.log_mb} << 20U,
                                 {new_cluster_id_, node.id, files_[0].identity().members}, members);
  if (!created) return created;
  for (consensus::Instance i = plan.first; i < plan.end; ++i) {
    if (Status copied = writer.copy(i, files_[*logs_->source_of(i)]); !copied) return copied;
  }
  return writer.finish(members, files_[0].known().promised);
}

Status Survivors::carry_out(const RecoveryPlan& plan) {
  const std::string draft = log_path(acceptor()) + ".recovered";
  if (Status written = write_log(plan, draft); !written) {
    std::error_code ignored;
    std::filesystem::remove(draft, ignored);
    return written;
  }
  const Status converted = convert(plan, draft);
  if (converted) return {};
  return Error{converted.error().message +
               "\nThe recovery is incomplete. Correct this, and repeat the same command before "
               "you start any node"};
}

Status Survivors::convert(const RecoveryPlan& plan, const std::string& draft) {
  for (std::size_t i = 0; i < replicas_.size(); ++i) {
    if (plan.checkpoints[i] != CheckpointUse::kKept) continue;
    if (Status handed = replicas_[i].file.hand_over(new_state_id(), plan.members.founding); !handed)
      return handed;
    Status recorded = record_new_id(*replicas_[i].node, new_cluster_id_);
    if (!recorded) return recorded;
  }
  Status recorded = record_new_id(acceptor(), new_cluster_id_);
  if (!recorded) return recorded;
  return replace_log(log_path(acceptor()), draft, former_log_path(acceptor(), cluster_->id));
}

}  // namespace annulus::tools
