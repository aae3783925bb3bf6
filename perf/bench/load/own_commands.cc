#include "perf/bench/load/own_commands.h"

#include <algorithm>
#include <cmath>

#include "perf/bench/result_text.h"

namespace annulus::bench {
namespace {

/// Returns the first bytes in quotes, without those that could control a terminal.
std::string quoted_start(std::span<const std::byte> bytes) {
  constexpr std::size_t kShownBytes = 200;
  std::string text(reinterpret_cast<const char*>(bytes.data()),
                   std::min(bytes.size(), kShownBytes));
  std::ranges::replace_if(
      text, [](char each) { return each < ' ' || each > '~'; }, '.');
  return "'" + text + (bytes.size() > kShownBytes ? "...'" : "'");
}

}  // namespace

Status OwnCommands::read_ahead(double count, std::uint32_t read_percent, int stop_descriptor) {
  for (const bool is_read : {false, true}) {
    const double mean = count * (is_read ? read_percent : 100 - read_percent) / 100;
    if (mean == 0) continue;
    // The number of Poisson arrivals has the root of its mean as its standard deviation.
    const auto most = static_cast<std::uint64_t>(mean + 8 * std::sqrt(mean)) + 16;
    if (Status read = file(is_read).read_ahead(most, stop_descriptor); !read) return read;
  }
  return {};
}

bool OwnCommands::judge(bool is_read, std::uint64_t number,
                        const statemachine::Completion& completion) {
  using enum statemachine::CommandStatus;
  const statemachine::CommandStatus status = completion.status;
  const bool is_declined = status == kRefused || status == kNotFound || status == kWrongType;
  ++answered_;
  declined_ += is_declined ? 1 : 0;
  if (status == kOk || is_declined) return true;
  const char* advice = "";
  if (status == kOtherPartition) advice = "; if the cluster is split, check --entity-word";
  if (status == kMalformed && is_read) advice = "; the commands of --reads must only read";
  fault_ = Error{"the command " + quoted_start(file(is_read).at(number)) + " failed (" +
                 to_string(status) +
                 (completion.reply.empty() ? "" : ": " + quoted_start(completion.reply)) +
                 "), so the step is void" + advice};
  return false;
}

std::string OwnCommands::summary() const {
  return "The service declined " + grouped_text(declined_) + " of " + grouped_text(answered_) +
         " commands. What the others have written stays in the cluster.\n";
}

}  // namespace annulus::bench
