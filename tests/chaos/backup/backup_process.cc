#include "tests/chaos/backup/backup_process.h"

#include <algorithm>
#include <iterator>
#include <nlohmann/json.hpp>

#include "node/server/telemetry/telemetry.h"
#include "recovery/archive/archive.h"

namespace annulus::chaos {
namespace {

constexpr std::uint32_t kBackupClockNumber = kServers;

/// Returns 0 if the acceptor does not answer, or has not heard of the backup.
Nanos backup_age_at(const std::string& socket_path) {
  const auto text = tools::fetch_telemetry(socket_path);
  nlohmann::json json = nlohmann::json::parse(text ? *text : "", nullptr, false);
  if (!json.is_object()) return 0;
  for (const nlohmann::json& group : json["groups"]) {
    const Nanos age_ms = group["values"].value("backup_age_ms", Nanos{0});
    if (age_ms != 0) return age_ms * kMillisecond;
  }
  return 0;
}

}  // namespace

void BackupProcess::start() {
  if (driver_.is_over()) return;
  std::vector<std::string> prefix;
  if (servers_.fakes_clocks()) {
    std::ranges::copy(servers_.clocks().command_prefix(kBackupClockNumber),
                      std::back_inserter(prefix));
  }
  // A run has about six full backups, so most replays cross faults, splits or merges.
  const int full_every_seconds = std::clamp(static_cast<int>(options_.minutes * 10), 15, 600);
  family_.start(kName,
                {"backup", "--config", servers_.config().path, "--to", options_.archive(),
                 "--continuous", "--full-every", std::to_string(full_every_seconds) + "s"},
                std::move(prefix), options_.program);
}

void BackupProcess::kill() {
  expect_running();
  family_.signal(kName, SIGKILL);
  driver_.await("the backup to end",
                [&] { return family_.reap().empty() ? Error{"it still runs"} : Status{}; });
}

void BackupProcess::set_clock(std::int64_t offset_seconds) {
  driver_.expect(servers_.clocks().set(kBackupClockNumber, offset_seconds));
}

void BackupProcess::await_recorded(Nanos time) {
  driver_.await("the backup to catch up", [&] {
    expect_running();
    return check_recorded(time);
  });
}

void BackupProcess::expect_running() {
  if (family_.reap().empty()) return;
  driver_.expect(
      Error{"the backup has ended by itself: " + tools::last_line(family_.log_path(kName))});
}

Status BackupProcess::check_recorded(Nanos time) const {
  for (const tools::NodeConfig& node : servers_.config().cluster.nodes) {
    if (node.kind != tools::NodeKind::kAcceptor) continue;
    const Nanos asked = run_time();
    const Nanos age = backup_age_at(tools::telemetry_path(options_.directory, node.name));
    if (age == 0 || asked - age < time) return Error{node.name + " misses it; see backup.log"};
  }
  const auto listing = recovery::ArchiveListing::read(options_.archive());
  if (!listing) return listing.error();
  return listing->is_end_restorable ? Status{} : Error{"it lacks a full backup; see backup.log"};
}

}  // namespace annulus::chaos
