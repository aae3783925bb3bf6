// Chooses victims for one survey by this replica's UseRecords. Each class adds to a sample in
// proportion to its evictable keys, and goes on where the last survey stopped, so every key is
// looked at in turn. All other workers must be waiting.
#pragma once

#include <cstdint>
#include <vector>

#include "services/native/use_recorder.h"

namespace annulus::statemachine::kv {

class VictimSampler {
 public:
  /// What a small sample says about the evictable keys.
  struct Estimate {
    std::int64_t keys = 0;
    std::int64_t mean_weight = 0;
    UseTime mean_idle = 0;
    bool lacks_records = false;  // Most keys were not used since the recording began.
  };

  VictimSampler(KvTable& table, UseRecorder& recorder, const KeyClasses& classes);

  const Estimate& estimate() const { return estimate_; }
  /// Fills `victims`, sorted by class, with at most `count_max` that weigh about `weight`. Returns
  /// what they weigh.
  std::int64_t choose(std::int64_t weight, std::size_t count_max, std::vector<Victim>& victims);

 private:
  struct Candidate {
    std::uint64_t coldness;
    const KvEntry* entry;
    UseTime idle;
    std::uint16_t tag;
    std::uint8_t key_class;
    bool has_record;
  };

  void sample(std::uint64_t count, std::int64_t buckets_max);
  void sample_class(std::uint32_t key_class, std::uint64_t count);
  void consider(std::uint32_t key_class, KvSegment& segment, const KvSegment::Slot& slot);

  KvTable& table_;
  UseRecorder& recorder_;
  const KeyClasses classes_;
  const UseTime now_;
  Estimate estimate_;
  std::int64_t buckets_left_ = 0;  // It bounds the search where evictable keys are rare.
  std::vector<Candidate> candidates_;
};

}  // namespace annulus::statemachine::kv
