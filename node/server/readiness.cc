#include "node/server/readiness.h"

#include <cstdio>

namespace annulus::tools {
namespace {

/// Others that run answer within it; where hosts make their processes wait, what it delays is said
/// later.
constexpr Nanos kAnswersWithin = 100 * kMillisecond;
/// Before it is worth a word that a node does not serve yet.
constexpr Nanos kServesWithin = kSecond;

}  // namespace

void Readiness::look() {
  const Nanos passed = clock_.now() - begun_;
  if (ready_ && judged_) return;
  // Alone, it may be the first that is started.
  const bool agrees = peers_.agree() || (passed > kAnswersWithin && !peers_.refuse());
  const bool serves = agrees && status_.serves();
  if (agrees && (serves || kind_ != NodeKind::kProxy)) started_ = true;
  if (serves && !ready_) {
    ready_ = true;
  } else if (!agrees && peers_.refuse() && !std::exchange(refused_, true)) {
    std::printf("%s: is not ready until a compatible node is running\n", name_.c_str());
  } else if (agrees && passed > kServesWithin && !std::exchange(judged_, true)) {
    const std::string& waits = status_.waits();
    if (!waits.empty()) std::printf("%s: %s\n", name_.c_str(), waits.c_str());
  } else {
    return;
  }
  std::fflush(stdout);
}

}  // namespace annulus::tools
