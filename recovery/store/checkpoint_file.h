// The newest state of one replica, on its disk: see recovery/store/checkpoint.h for who asks for
// it.
//
// Its segments are as of different instances: they were copied while commands were executed. What
// came between is executed again, on those that had not seen it yet (statemachine/on_demand.h).
//
// Two heads, written in turn, each naming a list of segments. What the newer whole head lists stays
// where it is until the next one is whole; segments are written in between, and one that has not
// changed since is listed where it lies. So a crash, a torn write or a full disk costs the copy
// that was being written, and never the last one.
#pragma once

#include <array>
#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/mapping.h"
#include "recovery/disk.h"
#include "recovery/log/acceptor_log.h"
#include "recovery/store/checkpoint.h"
#include "recovery/store/checkpoint_format.h"
#include "statemachine/on_demand.h"
#include "statemachine/storage/state_image.h"

namespace annulus::recovery {

struct CheckpointOptions {
  std::uint32_t segment_bytes_max = 1u << 20;
  std::uint32_t segments_max = 65'536;
  std::uint64_t state_bytes_max = std::uint64_t{1} << 40;
  /// Written at most, unless it is wanted sooner: the log's disk may be the same.
  std::uint64_t bytes_per_ms = 400'000;
  /// open() reads all that a checkpoint has, before it says that it is whole.
  bool verified = false;
  void (*tell)(const std::string& text) = tell_on_stderr;
  /// A segment that does not change is written anew with one checkpoint in so many. Nobody reads it
  /// before a start, so what rots meanwhile would add up.
  std::uint64_t renewed_every = 64;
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

  /// Gives `state` what has to be there first of the newest whole checkpoint, if there is one: see
  /// rest(). Fails if the disk cannot be read, is another node's, or has what does not fit; what is
  /// damaged is told, and passed over.
  static Result<std::unique_ptr<CheckpointFile>> open(std::unique_ptr<Disk> disk,
                                                      const CheckpointIdentity& identity,
                                                      const CheckpointOptions& options,
                                                      statemachine::StateSink& state);
  ~CheckpointFile() override;

  consensus::Instance held() const override { return held_; }
  consensus::OrderMark held_mark() const override { return held_mark_; }
  void note(const consensus::OrderMark& mark) override { mark_ = mark; }
  bool in_place() const override { return disk_->in_place(); }
  void distrust() override { listed_.clear(); }
  void begin(Nanos within) override;
  void add(std::span<const std::byte> copy, const consensus::StatePart& part) override;
  void urge(std::uint32_t percent) override { due_percent_ = percent; }
  void give_up() override { gives_up_ = true; }
  CheckpointProgress poll(Nanos now) override;
  /// Where held() stands for others, on any core, as long as they like.
  std::shared_ptr<const std::atomic<std::uint64_t>> held_board() const { return held_board_; }
  /// What open() has left on disk, to be read before another checkpoint is begun; null: nothing.
  Result<std::unique_ptr<statemachine::StoredSegments>> rest() const;
  void add_counters(dataplane::Registry& registry, const std::string& node) override;
  const dataplane::Counters<CheckpointFileCounter>& counters() const { return counters_; }

 private:
  static constexpr std::uint32_t kDepth = 32;

  enum class Stage : std::uint8_t { kIdle, kWaiting, kSegments, kList, kHead };
  struct Extent {
    std::uint64_t block = 0;
    std::uint64_t blocks = 0;
  };

  CheckpointFile(std::unique_ptr<Disk> disk, const CheckpointIdentity& identity,
                 const CheckpointOptions& options);
  Status expect_own(const CheckpointHead& head) const;
  Status restore(statemachine::StateSink& state);
  Result<bool> load(const CheckpointHead& head, statemachine::StateSink& state);
  Result<bool> load(const CheckpointHead& head, const CheckpointSegment& segment,
                    statemachine::StateSink& state);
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
  bool unchanged(CheckpointSegment& segment);
  void end_part();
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
  const std::shared_ptr<std::atomic<std::uint64_t>> held_board_ =
      std::make_shared<std::atomic<std::uint64_t>>(0);
  consensus::Instance answered_{};
  consensus::OrderMark held_mark_;
  std::uint64_t revision_ = 0;
  std::vector<CheckpointSegment> listed_;
  std::vector<Extent> extents_;  // its blocks, its list's too, in the disk's order

  // The one being written.
  Stage stage_ = Stage::kIdle;
  std::span<const std::byte> copy_;  // of the part that is being written
  consensus::StatePart part_;
  bool taken_ = false;  // that part, and poll() has not said so
  std::vector<CheckpointSegment> list_;
  std::size_t older_ = 0;  // the first of listed_ that does not belong before list_'s last
  CheckpointHead head_{};
  consensus::OrderMark mark_;
  std::uint64_t at_ = 0;                         // in the copy, or in the list
  std::uint64_t free_from_ = 0;                  // blocks below are taken
  std::size_t extent_ = 0;                       // the first of extents_ that lies after that
  std::array<std::uint32_t, kDepth> writing_{};  // by buffer: bytes, 0 if it is free
  Extent gathered_;  // neighbours in the first free buffer, for one write
  std::uint64_t state_bytes_ = 0;
  std::uint32_t due_percent_ = 0;
  Nanos begun_at_ = 0;
  std::uint64_t written_ = 0;  // bytes since begun_at_
  Nanos within_ = 0;
  std::uint64_t bytes_per_ms_ = 0;
  bool gives_up_ = false;
  bool failed_ = false;
  bool told_ = false;  // of the failure, until one succeeds
  dataplane::Counters<CheckpointFileCounter> counters_;
};

}  // namespace annulus::recovery
