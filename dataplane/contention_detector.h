// Whether others want the core that a thread polls on, as the kernel accounts for it: a loop that
// has its core to itself polls, one that does not rests whenever it is idle. Made, and asked, by
// that thread alone.
#pragma once

#include <optional>

#include "dataplane/clock.h"

namespace annulus::dataplane {

/// How long the kernel has made the thread that made this wait for a core, in all.
class RunDelay {
 public:
  RunDelay();
  RunDelay(const RunDelay&) = delete;
  RunDelay& operator=(const RunDelay&) = delete;
  ~RunDelay();
  /// Takes 2 us. Nothing where the kernel does not count it.
  std::optional<Nanos> read() const;

 private:
  int file_;
};

/// The decision; what the kernel says is an argument.
class ContentionDetector {
 public:
  /// Shorter gaps are left to those who take turns by yielding.
  static constexpr Nanos kGapMin = kMillisecond;
  /// A neighbour that never yields causes one gap after another. Loops that yield to each other
  /// cause one now and then, and answer sooner if all of them go on polling. So the core counts as
  /// contended only once this much time was lost in gaps that follow each other closely.
  static constexpr Nanos kLostMax = 24 * kMillisecond;
  /// This is enough for a neighbour that was noticed shortly before.
  static constexpr Nanos kLostAgainMax = 7 * kMillisecond;
  /// How long others are reckoned with when they were noticed; twice as long, up to the maximum, if
  /// they had been not long before.
  static constexpr Nanos kPeriodMin = 50 * kMillisecond;
  static constexpr Nanos kPeriodMax = kSecond;

  /// A core is shared for kPeriodMax after the thread has waited for a tenth of so long a time.
  static constexpr Nanos kShareWindow = 20 * kMillisecond;

  bool contended() const { return contended_; }
  /// Whether others use a noticeable part of the core, even if they yield as this thread does.
  bool is_shared(Nanos now) const { return contended_ || now < shared_until_; }
  /// Whether sample() is due. `gap` is how long the thread did not run although it wanted to.
  bool wants_sample(Nanos now, Nanos gap) const { return gap >= kGapMin || now >= sample_at_; }
  /// `waited` as of RunDelay: it tells others from a host that stood still.
  void sample(Nanos now, Nanos gap, std::optional<Nanos> waited);

 private:
  void note_share(Nanos now, Nanos waited);

  bool contended_ = false;
  Nanos period_ = 0;
  Nanos until_ = 0;  // the last period's end
  Nanos sample_at_ = 0;
  Nanos sampled_at_ = 0;
  Nanos waited_ = 0;
  Nanos lost_ = 0;  // in recent gaps; the time between gaps reduces it
  Nanos window_began_ = 0;
  Nanos waited_before_window_ = 0;
  Nanos shared_until_ = 0;
};

}  // namespace annulus::dataplane
