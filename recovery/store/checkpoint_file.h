// The newest state of one replica, on its disk. recovery/store/checkpointer.h has it written.
// Two heads, written in turn, each naming a list of segments. What the newer whole head lists stays
// where it is until the next one is whole; segments are written in between, and one that has not
// changed since is listed where it lies. So a crash, a torn write or a full disk costs the copy
// that was being written, and never the last one.
#pragma once

#include <array>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/mapping.h"
#include "recovery/disk.h"
#include "recovery/log/acceptor_log.h"
#include "recovery/store/checkpoint.h"
#include "recovery/store/checkpoint_format.h"
#include "recovery/store/checkpoint_sink.h"
#include "statemachine/storage/importer.h"
#include "statemachine/storage/state_image.h"

namespace annulus::recovery {

struct CheckpointOptions {
  std::uint32_t segment_bytes_max = 1u << 20;
  std::uint32_t segments_max = 65'536;
  std::uint64_t state_bytes_max = std::uint64_t{1} << 40;
  /// Written at most, unless it is wanted sooner: the log's disk may be the same.
  std::uint64_t bytes_per_ms = 400'000;
  void (*tell)(const std::string& text) = tell_on_stderr;
  /// A segment that does not change is written anew with one checkpoint in so many. Nobody reads it
  /// before a start, so what rots meanwhile would add up.
  std::uint64_t renewed_every = 64;
  /// The number of the cluster's partitions. Checkpoints of versions up to 3 do not record it.
  std::uint32_t partitions = 1;
};

enum class CheckpointFileCounter : std::uint8_t {
  kSegmentsWritten,
  kSegmentsUnchanged,
  kBytesWritten,
  kWriteNanos,  // of the last checkpoint, from its begin to its head on disk
  kRoomUsed,    // bytes of the file that the newest checkpoint takes
  kCount,
};

class CheckpointFile final : public CheckpointStore {
 public:
  /// What a file needs so that there is always room beside the newest checkpoint. Blocks take room
  /// on the file system only once they are written.
  static std::uint64_t disk_bytes(const CheckpointOptions& options);

  /// Loads the newest intact checkpoint into `state`, if there is one. Fails if the disk cannot be
  /// read, is another node's, or holds a state that does not fit. Damage is reported and skipped.
  static Result<std::unique_ptr<CheckpointFile>> open(std::unique_ptr<Disk> disk,
                                                      const CheckpointIdentity& identity,
                                                      const CheckpointOptions& options,
                                                      statemachine::StateParts state);
  static Result<std::unique_ptr<CheckpointFile>> open(std::unique_ptr<Disk> disk,
                                                      const CheckpointIdentity& identity,
                                                      const CheckpointOptions& options,
                                                      CheckpointSink& state);
  ~CheckpointFile() override;

  consensus::Instance held() const override { return held_; }
  consensus::OrderMark held_mark() const override { return held_mark_; }
  void note(const consensus::OrderMark& mark) override { mark_ = mark; }
  bool in_place() const override { return disk_->in_place(); }
  bool needs_repair() const override { return needs_repair_; }
  void distrust() override { reusable_.clear(); }
  void begin(std::span<const std::byte> copy, consensus::Instance position, Nanos within) override;
  void urge(std::uint32_t percent) override { due_percent_ = percent; }
  CheckpointProgress poll(Nanos now) override;
  /// Null unless the loaded state has key classes that are ahead of held(). The engine then needs
  /// it to replay the log.
  std::unique_ptr<statemachine::Importer> take_importer() { return std::move(importer_); }
  /// The format of the checkpoint at held(); 0 if there is none.
  std::uint8_t held_version() const { return held_version_; }
  void add_counters(dataplane::Registry& registry, const std::string& node) override;
  const dataplane::Counters<CheckpointFileCounter>& counters() const { return counters_; }

 private:
  static constexpr std::uint32_t kDepth = 32;

  enum class Stage : std::uint8_t { kIdle, kSegments, kList, kHead };
  struct Extent {
    std::uint64_t block = 0;
    std::uint64_t blocks = 0;
  };

  CheckpointFile(std::unique_ptr<Disk> disk, const CheckpointIdentity& identity,
                 const CheckpointOptions& options);
  Status expect_own(const CheckpointHead& head) const;
  Status restore(CheckpointSink& state);
  Result<bool> load(const CheckpointHead& head, CheckpointSink& state);
  void tell_damage(const CheckpointHead& head, const std::string& what,
                   const std::string& how) const;
  Status fits(const CheckpointHead& head, const Status& status) const;
  void adopt(const CheckpointHead& head);
  bool allocate(std::uint64_t blocks, std::uint64_t& block);
  std::byte* free_buffer();
  void write(std::byte* buffer, std::uint64_t block, std::uint64_t blocks);
  void start_gathered();
  std::uint64_t bytes_behind() const;
  bool may_write(Nanos now) const;
  void write_segment();
  bool unchanged(CheckpointSegment& segment) const;
  void place_list();
  void write_list();
  void write_head();
  void take_done();
  void fail(const std::string& what);

  std::unique_ptr<Disk> disk_;
  const CheckpointIdentity identity_;
  const CheckpointOptions options_;
  std::uint64_t buffer_bytes_;
  dataplane::Mapping memory_;  // kDepth buffers, of which the later ones are rarely touched

  // The newest whole checkpoint.
  consensus::Instance held_{};
  std::uint8_t held_version_ = 0;
  bool needs_repair_ = false;
  consensus::OrderMark held_mark_;
  std::uint64_t revision_ = 0;
  std::unique_ptr<statemachine::Importer> importer_;
  std::vector<CheckpointSegment> reusable_;  // its segments, by hash
  std::vector<Extent> extents_;              // its blocks, its list's too, in the disk's order

  // The one being written.
  Stage stage_ = Stage::kIdle;
  std::span<const std::byte> copy_;
  std::vector<CheckpointSegment> list_;
  CheckpointHead head_{};
  consensus::OrderMark mark_;
  std::uint64_t at_ = 0;                         // in the copy, or in the list
  std::uint64_t free_from_ = 0;                  // blocks below are taken
  std::size_t extent_ = 0;                       // the first of extents_ that lies after that
  std::array<std::uint32_t, kDepth> writing_{};  // by buffer: bytes, 0 if it is free
  Extent gathered_;  // neighbours in the first free buffer, for one write
  std::uint32_t due_percent_ = 0;
  Nanos begun_at_ = 0;
  std::uint64_t written_ = 0;  // bytes since begun_at_
  std::uint64_t bytes_per_ms_ = 0;
  bool failed_ = false;
  bool told_ = false;  // of the failure, until one succeeds
  dataplane::Counters<CheckpointFileCounter> counters_;
};

}  // namespace annulus::recovery
