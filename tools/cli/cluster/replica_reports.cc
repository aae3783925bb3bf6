#include "tools/cli/cluster/replica_reports.h"

#include <poll.h>

#include <algorithm>

#include "consensus/wire/version_handshake.h"
#include "dataplane/clock.h"
#include "dataplane/random_epoch.h"
#include "tools/cli/backup/backup_run.h"

namespace annulus::tools {
namespace {

constexpr Nanos kReportsTakeMax = 5 * kSecond;
constexpr Nanos kAskForPageAgain = 50 * kMillisecond;

}  // namespace

Result<std::vector<std::string>> fetch_replica_reports(
    const Config& config, const std::vector<dataplane::Endpoint>& replicas) {
  using consensus::PagedReportReader;
  const auto links = open_tool_links(config);
  if (!links) return links.error();
  const consensus::Configuration members = ring_configuration(config.cluster);
  consensus::VersionHandshake handshake;
  const std::uint64_t epoch = dataplane::random_epoch();
  consensus::Port port(**links,
                       {.cluster = config.cluster.id, .epoch = epoch, .handshake = &handshake},
                       members, config.cluster.limits.value_bytes);
  std::vector readers(replicas.size(), PagedReportReader(epoch | 1U));
  std::vector<Nanos> ask_at(replicas.size());
  dataplane::TscClock clock;
  const Nanos deadline = clock.now() + kReportsTakeMax;
  while (clock.now() < deadline && !std::ranges::all_of(readers, &PagedReportReader::is_complete)) {
    for (std::size_t i = 0; i < replicas.size(); ++i) {
      if (readers[i].is_complete() || clock.now() < ask_at[i]) continue;
      ask_at[i] = clock.now() + kAskForPageAgain;
      handshake.ask(replicas[i], port, clock.now(), readers[i].question());
    }
    (*links)->flush(clock.now());
    pollfd waiting{(*links)->wait_descriptor(), POLLIN, 0};
    poll(&waiting, 1, 1);
    consensus::Port::release(port.receive(clock.now()));
    for (consensus::Heard heard; handshake.next(heard);) {
      for (std::size_t i = 0; i < replicas.size(); ++i) {
        if (heard.from == replicas[i] && readers[i].on_answer(heard.text())) ask_at[i] = 0;
      }
    }
  }
  std::vector<std::string> texts;
  for (const PagedReportReader& reader : readers) {
    texts.push_back(reader.is_complete() ? reader.text() : "");
  }
  return texts;
}

}  // namespace annulus::tools
