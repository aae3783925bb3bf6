// Another replica's store, as a source for the loader. It asks the peer for a root, reads that
// root's catalog, and then reads extents as a disk would. The network stage's core owns it.
#pragma once

#include <cstdint>
#include <deque>
#include <list>
#include <memory>
#include <optional>
#include <vector>

#include "consensus/effects.h"
#include "consensus/wire/pieces.h"
#include "consensus/wire/port.h"
#include "recovery/loader/load_plan.h"
#include "recovery/transfer/transfer_options.h"

namespace annulus::recovery {

class Peer final : public ExtentSource {
 public:
  struct Wish {
    consensus::Instance from{};   // The peer makes a root that is at least as new, if it can.
    consensus::Instance least{};  // An older one is of no use.
    std::uint64_t order_bytes_least = 0;
  };

  /// The references outlive it.
  Peer(const statemachine::UnitTable& units, const TransferOptions& options,
       dataplane::Counters<ReceiverCounter>& counters)
      : units_(units), options_(options), counters_(counters) {}
  Peer(const Peer&) = delete;
  Peer& operator=(const Peer&) = delete;

  /// Its catalog is null until a root has been read.
  Source& source() { return source_; }
  Catalog* catalog() { return catalog_ ? &*catalog_ : nullptr; }
  /// Asks for a root from now on, unless it has one. Without a wish it stops asking.
  void want(const std::optional<Wish>& wish) { wish_ = wish; }
  /// Drops its root, and fails all reads. It asks again from `ask_at` on.
  void forget(Nanos ask_at);
  /// Whether it has said that it has nothing, or does not answer.
  bool is_unhelpful() const { return is_unhelpful_; }
  /// When it last said that a root is coming.
  Nanos promised_at() const { return promised_at_; }

  void start(std::shared_ptr<Io> io) override;
  void on_manifest(const consensus::StateManifest& manifest, Nanos now);
  void on_chunk(const consensus::Received& in, Nanos now);
  /// Returns when to be called again.
  Nanos tick(const consensus::Endpoint& at, Nanos now, consensus::Effects& effects, bool heard);

 private:
  /// A part of a read that one StatePull asks for.
  struct Pull {
    std::shared_ptr<Io> io;
    std::uint64_t begin = 0;  // within the read
    std::uint32_t bytes = 0;
    consensus::PieceJoiner<> chunks;
    std::uint64_t token = 0;
  };

  Nanos ask(const consensus::Endpoint& at, Nanos now, consensus::Effects& effects);
  void send(const Pull& pull, const consensus::Endpoint& at, consensus::Effects& effects) const;
  void read_catalog(Nanos now);
  void refuse(Nanos now);
  void note_chunk(bool is_repeat, Nanos now);
  Nanos pull_again() const;

  const statemachine::UnitTable& units_;
  const TransferOptions& options_;
  dataplane::Counters<ReceiverCounter>& counters_;
  Source source_{this};
  std::optional<Wish> wish_;
  Nanos ask_at_ = 0;
  Nanos promised_at_ = 0;
  std::uint32_t unanswered_ = 0;
  bool is_unhelpful_ = false;

  std::optional<consensus::StateManifest> offer_;
  std::deque<std::pair<Extent, std::shared_ptr<Io>>> parts_;  // of the root, being read
  std::optional<CatalogReader> reader_;
  std::optional<Catalog> catalog_;

  std::deque<Pull> unsent_;
  std::list<Pull> sent_;
  std::uint64_t next_token_ = 1;
  Nanos heard_at_ = 0;
  Nanos longest_gap_ = 0;  // between recent chunks
  Nanos patience_ = 0;     // replaces `pull_again` where that has proved too short
  Nanos pull_again_at_ = kNever;
  Nanos deadline_ = kNever;
};

}  // namespace annulus::recovery
