#include "node/server/combination_keeper.h"

#include <chrono>
#include <cstdio>
#include <filesystem>
#include <memory>
#include <utility>

#include "dataplane/threads.h"
#include "node/assembly/recorded_settings.h"
#include "recovery/backup/backup_file.h"
#include "recovery/private_files.h"

namespace annulus::tools {
namespace {

/// A new pattern is saved within a second, but counts and times only this often.
constexpr std::uint64_t kSaveCountsEverySeconds = 300;
constexpr std::uint64_t kCombinationFileBytesMax = 16U << 20U;
constexpr std::chrono::seconds kLastSaveTakesMax{2};
/// The record of the key-value store comes first and has no heading, because release 0.6 reads it
/// there and ignores the rest. Each other record follows this text, its service's name and a
/// newline.
constexpr std::string_view kServiceHeading = "\nservice ";

std::uint64_t calendar_seconds() {
  const auto since_1970 = std::chrono::system_clock::now().time_since_epoch();
  return static_cast<std::uint64_t>(since_1970 / std::chrono::seconds(1));
}

std::string combination_path(const NodeConfig& replica) {
  std::error_code failure;
  if (!std::filesystem::is_directory(replica.directory, failure)) return {};
  return std::filesystem::path(replica.directory) / statemachine::kCombinationFile;
}

}  // namespace

std::string_view record_of_service(std::string_view text, const std::string& service) {
  if (service != "kv") {
    const std::string heading = std::string(kServiceHeading) + service + "\n";
    const std::size_t at = text.find(heading);
    if (at == std::string_view::npos) return {};
    text.remove_prefix(at + heading.size());
  }
  return text.substr(0, text.find(kServiceHeading));
}

CombinationKeeper::CombinationKeeper(const NodeConfig& replica, const ServiceRecords& records,
                                     consensus::PagedReport& report)
    : replica_(replica),
      path_(combination_path(replica)),
      records_(records),
      report_(report),
      now_s_(calendar_seconds()) {
  for (const auto& each : records_) each.second->set_time(now_s_);
  std::error_code failure;
  if (!std::filesystem::exists(path_, failure)) return;
  recovery::close_to_others(path_);
  const auto saved = recovery::read_whole_file(path_, kCombinationFileBytesMax);
  if (saved && load({reinterpret_cast<const char*>(saved->data()), saved->size()})) return;
  std::fprintf(stderr,
               "warning: %s: %s is damaged or unreadable, so the record of combined keys starts "
               "again. No data is affected\n",
               replica_.name.c_str(), path_.c_str());
}

CombinationKeeper::~CombinationKeeper() {
  if (version() == 0 || !finish_save(kLastSaveTakesMax)) return;
  begin_save();
  finish_save(kLastSaveTakesMax);
}

void CombinationKeeper::step() {
  if (const std::uint64_t now_s = calendar_seconds(); now_s != now_s_) {
    now_s_ = now_s;
    for (const auto& each : records_) each.second->set_time(now_s);
    const bool is_due = version() != saved_version_ || now_s - saved_s_ >= kSaveCountsEverySeconds;
    if (finish_save({}) && is_due) begin_save();
  }
  report_.renew([this] { return encode(); });
}

std::uint64_t CombinationKeeper::version() const {
  std::uint64_t sum = 0;
  for (const auto& each : records_) sum += each.second->version();
  return sum;
}

std::string CombinationKeeper::encode() const {
  std::string text = records_.contains("kv") ? records_.at("kv")->save() : "";
  for (const auto& [service, record] : records_) {
    if (service != "kv") text.append(kServiceHeading).append(service + "\n").append(record->save());
  }
  return text;
}

/// Returns false if the text is damaged. It may lack a service, whose record then starts now.
bool CombinationKeeper::load(std::string_view text) {
  bool is_sound = text.ends_with('\n');
  for (const auto& [service, record] : records_) {
    const std::string_view part = record_of_service(text, service);
    is_sound &= part.empty() || record->load(part);
  }
  return is_sound;
}

/// The thread is detached, because a hung disk must not keep the node from stopping.
void CombinationKeeper::begin_save() {
  if (path_.empty()) return;
  saved_s_ = now_s_;
  saved_version_ = version();
  const auto outcome = std::make_shared<std::promise<Status>>();
  saving_ = outcome->get_future();
  const auto save = [outcome, path = path_, text = encode()] {
    outcome->set_value(write_durably(path, text, Readers::kOwner));
  };
  std::thread thread;
  const Status started =
      dataplane::start_background_thread(thread, "combined-keys", "to write " + path_, save);
  started ? thread.detach() : outcome->set_value(started);
}

/// Returns false if the file is still being written.
bool CombinationKeeper::finish_save(std::chrono::seconds patience) {
  if (!saving_.valid()) return true;
  if (saving_.wait_for(patience) != std::future_status::ready) return false;
  const Status saved = saving_.get();
  if (!std::exchange(has_warned_, !saved) && !saved) {
    std::fprintf(stderr, "warning: %s: a restart would shorten the record of combined keys: %s\n",
                 replica_.name.c_str(), saved.error().message.c_str());
  }
  return true;
}

}  // namespace annulus::tools
