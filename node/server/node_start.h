// The part of a node's start that may take long: waiting to be admitted, and reading its disk.
// NodeRunner runs it on a thread of its own.
#pragma once

#include <atomic>
#include <memory>

#include "consensus/wire/version_handshake.h"
#include "node/assembly/local_channels.h"
#include "node/assembly/node.h"
#include "node/assembly/server.h"
#include "node/config.h"
#include "node/server/node_peers.h"

namespace annulus::tools {

/// The command line's flags, or those of them that apply to one node.
struct StartFlags {
  bool bootstrap = false;
  bool join = false;
  /// The directory of the backup that a new cluster in memory begins with.
  std::string restore = {};
  /// An acceptor without a log finds out by itself whether to bootstrap or to join.
  bool automatic = false;
  /// For such an acceptor, flags_for() says here what data of the cluster its server has, if any.
  std::string data_found = {};
  /// With `automatic`, this is folder_backup_instance().
  consensus::Instance restored = {};
};

/// Which of the flags `given` to `server` apply to `node`. They are meant for acceptors. A replica
/// on disk takes part in a bootstrap only if its server has never stored anything: it then replaces
/// the settings that a failed first start has recorded. Call it before any node starts.
StartFlags flags_for(const ClusterConfig& cluster, const Server& server, const NodeConfig& node,
                     StartFlags given);

/// What a node is made from, and what must outlive it. Apart from the atomics, it belongs to the
/// thread in start_node() until that returns.
struct NodeContext {
  NodeContext(const Config& file, NodeConfig listed, std::unique_ptr<dataplane::Transport> opened,
              StartFlags given);

  const Config& config;
  NodeConfig node;  // a replica that joins gets its id when it is admitted
  std::unique_ptr<dataplane::Transport> transport;
  std::vector<std::unique_ptr<dataplane::Transport>> thread_transports;  // see NodeSetup
  recovery::StartFrom start_from = recovery::StartFrom::kBestRoot;       // for a replica
  StartFlags flags;  // `bootstrap` is cleared if the cluster turns out to exist
  LocalChannels::Ends channels;
  consensus::FoundingId founding = consensus::kNoFounding;  // see founding_on_disk()
  consensus::Configuration ring;
  bool initial_members_unknown = false;  // see NodeSetup
  /// Set by start_node() if the node must not be polled before it has passed a FoundingCheck.
  bool needs_founding_check = false;
  bool is_marked = false;  // by note_founding()
  consensus::VersionHandshake handshake;
  Peers peers;
  /// Set by any thread to make start_node() give up waiting. Publishes nothing.
  std::atomic<bool> cancelled{false};
  /// Set by start_node() when the node has to wait to be admitted. Publishes nothing.
  std::atomic<bool> waited_for_admission{false};
};

/// Makes the node, whose stages are not polled yet. `services` are those of a replica. Returns null
/// if the start was cancelled.
Result<std::unique_ptr<Node>> start_node(NodeContext& context, Services services);

/// Calls mark_as_founded() once, as soon as the running acceptor knows that its cluster exists.
void note_founding(NodeContext& context, const consensus::AcceptorNode& acceptor);

/// Makes the next start_node() ask for admission, and deletes the acceptor's empty log. Call it
/// after a FoundingCheck has said so, once the node has been destroyed.
Status prepare_to_join(NodeContext& context);

/// Whether an acceptor that is no member any more runs with --auto, and was replaced at its own
/// address. That happens when its server once starts without its disk.
bool will_rejoin(const NodeContext& context, const consensus::AcceptorNode& removed);
/// Makes the next start_node() set that acceptor's log aside and ask for admission.
void prepare_to_rejoin(NodeContext& context);

/// Sets a copied log aside, and makes the next start_node() ask for admission. Call it after the
/// acceptor's CopyCheck has said so, once the node has been destroyed.
Status prepare_to_replace_copy(NodeContext& context);

/// Prints the node's place among the members, unless that is what was `told` last.
void tell_standing(const std::string& name, consensus::Standing now, consensus::Standing& told);

}  // namespace annulus::tools
