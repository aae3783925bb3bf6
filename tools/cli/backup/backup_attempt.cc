#include "tools/cli/backup/backup_attempt.h"

#include <poll.h>

#include <algorithm>

#include "consensus/wire/read_messages.h"
#include "dataplane/random_epoch.h"
#include "node/config/partitions.h"
#include "node/server/survey/order_probe.h"
#include "recovery/transfer/backup_marker.h"
#include "statemachine/storage/engine_state.h"
#include "tools/cli/backup/progress_bar.h"

namespace annulus::tools {
namespace {

using recovery::Extent;
using recovery::GroupRoot;
using recovery::Io;

/// A marker is lost when the coordinator changes. Each further one gets twice the time.
constexpr Nanos kMarkerAgain = 500 * kMillisecond;
/// The link to a silent acceptor keeps every marker.
constexpr std::uint32_t kMarkerBuffers = 64;
constexpr std::size_t kReadsUnderWayMax = 32;
constexpr std::uint64_t kBytesUnderWayMax = 2U << 20U;
/// A copy that has fallen behind its rate makes up for no more than this.
constexpr Nanos kCatchUpMax = 10 * kMillisecond;

constexpr const char* kNoCheckpointInTime =
    "has not offered a checkpoint in time; see `cluster status`, or raise --seconds";

consensus::Configuration configuration_of(const std::vector<BackupSource>& sources) {
  consensus::Configuration configuration{.epoch = 0};
  for (const BackupSource& source : sources) {
    const consensus::NodeId any_id{static_cast<std::uint32_t>(configuration.learners.size() + 1)};
    configuration.learners.push_back({any_id, source.address});
  }
  return configuration;
}

struct ExtentRead {
  std::size_t source = 0;
  Extent extent{};
  std::shared_ptr<Io> io = nullptr;
};

/// The sources take turns, so that each has its share of the rate.
std::deque<ExtentRead> missing_extents(const std::vector<GroupRoot>& roots,
                                       const recovery::BackupWriter& writer) {
  std::size_t longest = 0;
  for (const GroupRoot& root : roots) longest = std::max(longest, root.extents.size());
  std::deque<ExtentRead> missing;
  for (std::size_t i = 0; i < longest; ++i) {
    for (std::size_t source = 0; source < roots.size(); ++source) {
      const std::vector<Extent>& extents = roots[source].extents;
      if (i < extents.size() && !writer.has(extents[i])) missing.push_back({source, extents[i]});
    }
  }
  return missing;
}

}  // namespace

BackupAttempt::BackupAttempt(const Config& config, const statemachine::UnitTable& units,
                             const BackupPlan& plan, std::unique_ptr<dataplane::Transport> links)
    : config_(config),
      units_(units),
      acceptors_(plan.acceptors),
      greeted_(configuration_of(plan.sources)),
      marker_buffers_(kMarkerBuffers, kOrderProbeBytes),
      links_(std::move(links)),
      handshake_(shared_settings(config.cluster)),
      port_(*links_,
            {.cluster = config.cluster.id,
             .epoch = dataplane::random_epoch(),
             .handshake = &handshake_},
            greeted_, config.cluster.limits.value_bytes) {
  for (const BackupSource& source : plan.sources)
    sources_.emplace_back(source, units, clock_.now());
}

BackupAttempt::~BackupAttempt() {
  for (const SourceLink& source : sources_) source.release(effects_);
  port_.send(clock_.now(), effects_);
  links_->flush(clock_.now());
}

Error BackupAttempt::blame(const SourceLink& link, const std::string& what) {
  culprit_ = &link.source();
  const auto refusal = refusals_.find(culprit_->address);
  const bool is_refused = refusal != refusals_.end() && !link.is_prepared();
  may_culprit_have_ended_ = !is_refused && link.may_have_ended();
  return Error{culprit_->name + " at " + dataplane::to_string(culprit_->address) + " " +
               (is_refused ? refusal->second : what)};
}

void BackupAttempt::receive(const consensus::Received& in, Nanos now) {
  if (in.type == consensus::MessageType::kReply && instance_ == consensus::Instance{}) {
    const auto& reply = consensus::message<consensus::Reply>(in.frame);
    if (reply.value.epoch == port_.identity().epoch && reply.value.sequence == markers_sent_) {
      instance_ = reply.instance_if_whole();
    }
  }
  for (SourceLink& source : sources_) {
    if (source.source().address != in.from) continue;
    const consensus::FoundingId stamp{in.frame.header->sequence.get()};
    if (is_named(stamp)) founding_ = stamp;
    source.on_frame(in, now);
  }
}

/// The manifest has the settings of the file, so these have to be the ones that the cluster runs.
Status BackupAttempt::hear_greetings() {
  for (consensus::Heard heard; handshake_.next(heard);) {
    if (std::ranges::count(greeted_.learners, heard.from, &consensus::LearnerMember::endpoint) ==
        0) {
      continue;
    }
    if (std::string refusal = to_string(heard, config_.cluster.id); !refusal.empty()) {
      const std::string remedy = secret_remedy(heard.discord);
      if (!remedy.empty()) refusal.append("; ").append(remedy);
      refusals_[heard.from] = std::move(refusal);
      continue;
    }
    if (!heard.answer) continue;
    are_settings_compared_ = true;
    const std::string apart = settings_apart(without_memory(shared_settings(config_.cluster)),
                                             without_memory(heard.text()), false);
    if (apart.empty()) continue;
    is_hopeless_ = true;
    return Error{config_.path + " differs from the settings of the replica at " +
                 dataplane::to_string(heard.from) + ": " + apart +
                 ". Use the file that the cluster runs with"};
  }
  return {};
}

/// Sends what is due, and takes what arrives within a millisecond.
Status BackupAttempt::step() {
  const auto take_burst = [this] {
    const Nanos now = clock_.now();
    const std::span<consensus::Received> burst = port_.receive(now);
    for (const consensus::Received& in : burst) receive(in, now);
    consensus::Port::release(burst);
    return burst.size();
  };
  std::size_t frames = take_burst();
  if (frames == 0) {
    links_->flush(clock_.now());
    pollfd waiting{links_->wait_descriptor(), POLLIN, 0};
    poll(&waiting, 1, 1);
    frames = take_burst();
  }
  for (SourceLink& source : sources_) {
    source.tick(clock_.now(), effects_, frames < consensus::Port::kBurst);
    port_.send(clock_.now(), effects_);
    if (!source.failure().empty()) return blame(source, source.failure());
  }
  links_->flush(clock_.now());
  return hear_greetings();
}

Status BackupAttempt::prepare(Nanos deadline) {
  for (const SourceLink& source : sources_) {
    while (!source.is_prepared() || !are_settings_compared_) {
      if (Status stepped = step(); !stepped) return stepped;
      if (clock_.now() > deadline) return blame(source, kNoCheckpointInTime);
    }
  }
  return {};
}

/// The marker goes to every acceptor, and only the coordinator takes it. Each replica replies.
Status BackupAttempt::order_marker(Nanos deadline) {
  instance_ = {};
  for (Nanos send_at = 0; instance_ == consensus::Instance{};) {
    const Nanos now = clock_.now();
    if (now > deadline) return Error{"the cluster executes no commands; see `cluster status`"};
    if (now >= send_at) {
      send_at = now + (kMarkerAgain << markers_sent_);
      const OrderProbe marker =
          make_order_probe({consensus::kNoNode, port_.identity().epoch, ++markers_sent_},
                           links_->endpoint(), marker_buffers_, recovery::kBackupMask);
      for (const dataplane::Endpoint& to : acceptors_) {
        effects_.send_now(to, consensus::MessageType::kSubmit, marker.message).payload =
            marker.payload;
        port_.send(now, effects_);
      }
    }
    if (Status stepped = step(); !stepped) return stepped;
  }
  return {};
}

/// Any root from the marker on has all that was acknowledged before, so one group needs no exact
/// cut. Only the roots themselves show whether partitions were moving at their instance.
Result<std::vector<GroupRoot>> BackupAttempt::take_roots(Nanos patience) {
  const Nanos deadline = clock_.now() + patience;
  // A replica has no root to lease until it has executed something.
  if (!acceptors_.empty() && sources_.front().source().position <= consensus::kFirstInstance) {
    if (Status ordered = order_marker(deadline); !ordered) return ordered.error();
  }
  if (Status prepared = prepare(deadline); !prepared) return prepared.error();
  if (acceptors_.empty()) instance_ = sources_.front().source().position;
  if (Status ordered = acceptors_.empty() ? Status() : order_marker(deadline); !ordered) {
    return ordered.error();
  }
  for (SourceLink& source : sources_) source.want_root(instance_);
  std::vector<GroupRoot> roots;
  const std::uint32_t partitions = config_.cluster.partitions;
  for (SourceLink& source : sources_) {
    while (source.catalog() == nullptr) {
      if (Status stepped = step(); !stepped) return stepped.error();
      if (clock_.now() > deadline) return blame(source, kNoCheckpointInTime);
    }
    const recovery::Catalog& catalog = *source.catalog();
    if (sources_.size() == 1) instance_ = catalog.through;
    if (catalog.through != instance_) {
      return blame(source, "could not write a checkpoint at the backup's instance");
    }
    std::uint64_t held = raw(statemachine::EngineState::partitions_in(catalog.directory));
    if (partitions > 1) held &= raw(consensus::first_partitions(partitions));
    if (partition_count(config_.cluster) > 1 && held != raw(source.source().partitions)) {
      return blame(source, "holds other partitions by now, because some are being moved");
    }
    roots.push_back(GroupRoot::of(catalog, units_));
  }
  return roots;
}

Result<std::uint64_t> BackupAttempt::copy(const std::vector<GroupRoot>& roots,
                                          recovery::BackupWriter& writer,
                                          std::uint64_t bytes_per_second) {
  std::deque<ExtentRead> missing = missing_extents(roots, writer);
  std::uint64_t total_bytes = 0;
  for (const ExtentRead& read : missing) total_bytes += read.extent.bytes;
  ProgressBar progress("copying", total_bytes);
  std::deque<ExtentRead> under_way;
  std::uint64_t bytes_under_way = 0;
  for (Nanos start_at = 0; !missing.empty() || !under_way.empty();) {
    const Nanos now = clock_.now();
    while (!missing.empty() && now >= start_at && under_way.size() < kReadsUnderWayMax &&
           bytes_under_way < kBytesUnderWayMax) {
      ExtentRead& read = under_way.emplace_back(missing.front());
      missing.pop_front();
      read.io = std::make_shared<Io>(read.extent);
      sources_[read.source].read(read.io);
      bytes_under_way += read.extent.bytes;
      if (bytes_per_second == 0) continue;
      start_at = std::max(start_at, now - kCatchUpMax) +
                 static_cast<Nanos>(read.io->bytes * kSecond / bytes_per_second);
    }
    if (Status stepped = step(); !stepped) return stepped.error();
    for (; !under_way.empty() && under_way.front().io->state != Io::State::kPending;
         under_way.pop_front()) {
      const ExtentRead& read = under_way.front();
      if (const auto content = read.io->content(read.extent); !content) {
        const statemachine::ClassId unit{read.extent.unit.get()};
        return blame(sources_[read.source], "has a damaged copy of " +
                                                statemachine::UnitTable::describe(unit) + ": " +
                                                content.error().message);
      }
      if (Status added = writer.add(read.extent, read.io->data()); !added) {
        is_hopeless_ = true;
        return added.error();
      }
      bytes_under_way -= read.extent.bytes;
      progress.add(read.extent.bytes);
    }
  }
  return total_bytes;
}

}  // namespace annulus::tools
