// What programs rely on in the installed headers: their paths, the places of fields, what has to be
// overridden. install.py compiles it. If that fails, mend the header: a new field comes last and
// has an initializer, a new virtual function has a body.
#include "consensus/acceptor.h"
#include "consensus/assembly.h"
#include "consensus/candidate.h"
#include "consensus/coordinator.h"
#include "consensus/delivery.h"
#include "consensus/effects.h"
#include "consensus/election.h"
#include "consensus/latency.h"
#include "consensus/learner.h"
#include "consensus/learner_place.h"
#include "consensus/log.h"
#include "consensus/membership.h"
#include "consensus/messages.h"
#include "consensus/node.h"
#include "consensus/port.h"
#include "consensus/proposer.h"
#include "consensus/ring.h"
#include "consensus/state_exchange.h"
#include "consensus/state_receiver.h"
#include "consensus/state_source.h"
#include "consensus/submit_streams.h"
#include "consensus/types.h"
#include "consensus/value_log.h"
#include "dataplane/buffer.h"
#include "dataplane/clock.h"
#include "dataplane/core_loop.h"
#include "dataplane/core_map.h"
#include "dataplane/counters.h"
#include "dataplane/defect.h"
#include "dataplane/frame.h"
#include "dataplane/hash.h"
#include "dataplane/local/local_transport.h"
#include "dataplane/mapping.h"
#include "dataplane/result.h"
#include "dataplane/spsc_ring.h"
#include "dataplane/stage.h"
#include "dataplane/transport.h"
#include "dataplane/wire_int.h"
#include "statemachine/batch.h"
#include "statemachine/block_arena.h"
#include "statemachine/blocking_client.h"
#include "statemachine/btree/btree_codec.h"
#include "statemachine/client.h"
#include "statemachine/idle_sessions.h"
#include "statemachine/kv/kv_codec.h"
#include "statemachine/recent_values.h"
#include "statemachine/reply_assembly.h"
#include "statemachine/reply_writer.h"
#include "statemachine/segment.h"
#include "statemachine/service.h"
#include "statemachine/session_segment.h"
#include "statemachine/session_table.h"
#include "statemachine/slab.h"
#include "statemachine/state_hash.h"
#include "statemachine/state_image.h"
#include "statemachine/worker.h"
#include "tools/cluster.h"
#include "tools/config.h"
#include "tools/gate.h"
#include "tools/node.h"
#include "tools/services.h"

namespace annulus::compatible {

tools::ClusterOptions by_position(const tools::ClusterOptions& in) {
  return {in.acceptors,     in.replicas,  in.clients_max, in.mode, in.dissemination,
          in.durability,    in.directory, in.log_mb,      in.mtu,  in.limits,
          in.service_names, in.services,  in.process,     in.gated};
}

tools::NodeConfig by_position(const tools::NodeConfig& in) {
  return {in.kind,  in.id,        in.name,   in.address, in.partitions, in.listen,
          in.joins, in.directory, in.log_mb, in.device,  in.eal};
}

tools::ClusterConfig by_position(const tools::ClusterConfig& in) {
  return {in.id,    in.mode, in.durability, in.transport, in.dissemination,
          in.group, in.mtu,  in.limits,     in.services,  in.nodes};
}

tools::ProcessConfig by_position(const tools::ProcessConfig& in) {
  return {in.cores, in.idle, in.runtime, in.metrics};
}

tools::ServiceConfig by_position(const tools::ServiceConfig& in) { return {in.name, in.memory_mb}; }

statemachine::ClientOptions by_position(const statemachine::ClientOptions& in) {
  return {in.cluster,
          in.ring,
          in.node,
          in.epoch,
          in.partitions,
          in.sessions_max,
          in.session_window_max,
          in.batch_commands,
          in.batch_bytes,
          in.batch_wait,
          in.batches_in_flight,
          in.value_bytes_max,
          in.buffer_bytes,
          in.pinned_bytes,
          in.retransmit_after,
          in.deadline,
          in.keepalive,
          in.client_server};
}

statemachine::WorkerOptions by_position(const statemachine::WorkerOptions& in) {
  return {in.node,
          in.epoch,
          in.sessions,
          in.reply_bytes_max,
          in.replies,
          in.session_idle,
          in.recent_values,
          in.state_bytes_per_turn,
          in.touch_bytes_per_turn,
          in.install_bytes_per_turn};
}

consensus::ProposerOptions by_position(const consensus::ProposerOptions& in) {
  return {in.node,         in.epoch,           in.partitions,       in.window,
          in.credit_first, in.frame_bytes_max, in.retransmit_after, in.client_server};
}

consensus::RecoveredAcceptor by_position(const consensus::RecoveredAcceptor& in) {
  return {in.configuration, in.incarnation, in.promised, in.chosen_below,
          in.accepted,      in.unknown,     in.missing};
}

dataplane::CorePlan::Core by_position(const dataplane::CorePlan::Core& in) {
  return {in.cpu, in.idle, in.placements};
}

struct OwnLog : consensus::AcceptorLog {
  const consensus::RecoveredAcceptor& recovered() const override;
  void append(std::span<consensus::Keep> keeps) override;
  void submit(Nanos now) override;
  consensus::LogProgress poll(Nanos now) override;
  bool read(const consensus::LogRead& wanted) override;
  bool next_read(consensus::LogValue& value) override;
  void add_counters(dataplane::Registry& registry, const std::string& node) override;
};
static_assert(!std::is_abstract_v<OwnLog>);

void give_up(consensus::StateSource& source) { source.give_up(); }
Nanos awake(const consensus::Attention& attention, Nanos now) { return attention.awake(now); }

}  // namespace annulus::compatible
