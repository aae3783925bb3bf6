// Another replica's store, as a source for the loader. It asks the peer for a root, reads that
// root's catalog, and then reads extents as a disk would. The network stage's core owns it.
//
// Silence does not prove that chunks were lost, because they may wait in the queue of a slow link.
// Repeats would lengthen that queue until nothing else gets through. So a silent peer first gets a
// probe, which is a pull of one byte. Its answer takes the same queue as the chunks, and only what
// is still missing when it arrives is pulled again. The answer may overtake a slow read of the
// peer's disk, but the peer ignores the repeat of a pull that it has not sent yet.
//
// A peer that stays silent fails its reads, so that other sources take over. Its root is put aside,
// and is used again once the peer answers a probe under the same lease.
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
#include "consensus/wire/transfer_messages.h"
#include "dataplane/link/bytes_on_path.h"
#include "dataplane/link/congestion.h"
#include "recovery/loader/load_plan.h"
#include "recovery/transfer/transfer_options.h"

namespace annulus::recovery {

class Peer final : public ExtentSource {
 public:
  struct Wish {
    consensus::Instance from{};   // The peer makes a root that is at least as new, if it can.
    consensus::Instance least{};  // An older one is of no use.
    std::uint64_t order_bytes_least = 0;
    bool wants_images = false;  // see StateAsk::kWantsImages
  };

  /// The references outlive it.
  Peer(const statemachine::UnitTable& units, const TransferOptions& options,
       dataplane::Counters<ReceiverCounter>& counters)
      : units_(units), options_(options), counters_(counters) {}
  Peer(const Peer&) = delete;
  Peer& operator=(const Peer&) = delete;

  /// Its catalog is null until a root has been read.
  Source& source() { return source_; }
  Catalog* catalog() { return catalog_ && !is_silent_ ? &*catalog_ : nullptr; }
  /// Whether its root has been put aside.
  bool is_silent() const { return is_silent_; }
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
    Nanos sent_at = kNever;  // for the first time
  };

  Nanos ask(const consensus::Endpoint& at, Nanos now, consensus::Effects& effects);
  void send(const Pull& pull, const consensus::Endpoint& at, consensus::Effects& effects) const;
  void send_pulls(const consensus::Endpoint& at, Nanos now, consensus::Effects& effects);
  void measure_path(const Pull& pull, std::uint32_t chunk_bytes, Nanos now);
  void read_catalog(Nanos now);
  void refuse(Nanos now);
  void fail_reads();
  void on_silence(Nanos now);
  void probe(const consensus::Endpoint& at, Nanos now, consensus::Effects& effects);
  void on_probe_answer(std::uint64_t token, Nanos now);
  std::uint64_t new_token();

  const statemachine::UnitTable& units_;
  const TransferOptions& options_;
  dataplane::Counters<ReceiverCounter>& counters_;
  Source source_{.reader = this, .may_be_far = options_.is_standby};
  std::optional<Wish> wish_;
  Nanos ask_at_ = 0;
  Nanos promised_at_ = 0;
  std::uint32_t unanswered_ = 0;
  bool is_unhelpful_ = false;
  bool is_silent_ = false;
  bool has_chunks_since_silence_ = true;

  std::optional<consensus::StateManifest> offer_;
  std::deque<std::pair<Extent, std::shared_ptr<Io>>> parts_;  // of the root, being read
  std::optional<CatalogReader> reader_;
  std::optional<Catalog> catalog_;

  std::deque<Pull> unsent_;
  std::list<Pull> sent_;
  std::uint64_t tokens_used_ = 0;
  std::uint64_t probe_token_ = 0;  // It is 0 unless a probe was sent since the last awaited chunk.
  bool has_lost_chunks_ = false;
  bool owes_farewell_ = false;  // A standby gives its lease back, as a backup does.
  Nanos heard_at_ = 0;
  Nanos patience_ = options_.probe_after;  // It doubles with a probe and shrinks with a chunk.
  Nanos probe_at_ = kNever;
  Nanos deadline_ = kNever;

  dataplane::links::RoundTrip round_trip_;
  /// It is never forgotten while the root is read, since later pulls wait behind each other.
  Nanos lowest_round_trip_ = kNever;
  dataplane::links::BytesOnPath on_path_;
};

}  // namespace annulus::recovery
