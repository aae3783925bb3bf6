#include "tools/cli/recover/log_writer.h"

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <thread>

#include "recovery/uring_disk.h"

namespace annulus::tools {

Status LogWriter::create(const std::string& path, std::uint64_t bytes,
                         const recovery::LogIdentity& identity,
                         const consensus::Configuration& members) {
  path_ = path;
  std::error_code ignored;
  std::filesystem::remove(path, ignored);
  auto disk = recovery::UringDisk::create(path, bytes);
  if (!disk) return disk.error();
  Status made = recovery::AcceptorLog::format(**disk, identity, members.acceptors[0].incarnation);
  if (!made) return made;
  // Failures are returned, and warnings about a log that fills up are meant for running acceptors.
  auto log = recovery::AcceptorLog::open(
      std::move(disk).value(), identity,
      {.value_bytes_max = values_.capacity(), .tell = [](const std::string&) {}});
  if (!log) return log.error();
  log_ = std::move(log).value();
  log_->skip(members.base);
  return wait_until_durable();
}

Status LogWriter::copy(consensus::Instance instance, StoppedLog& source) {
  const std::uint64_t room_needed = consensus::log_reserve(values_.capacity());
  if (appended_ - progress_.durable == kValuesMax || progress_.space < room_needed) {
    if (Status durable = wait_until_durable(); !durable) return durable;
  }
  if (progress_.space < room_needed) {
    return Error{path_ + ": has no room for instance " + std::to_string(raw(instance)) +
                 "; raise this acceptor's 'log_mb', and repeat the command"};
  }
  dataplane::Slice bytes = values_.allocate();
  CHECK(bytes);
  const auto record = source.read(instance, {bytes.mutable_data(), bytes.size()});
  if (!record) return record.error();
  const consensus::Value value = from_wire(record->value);
  const consensus::Ballot ballot{record->ballot.get()};
  bytes.truncate(value.bytes);
  highest_ = std::max(highest_, ballot);
  progress_.space -= consensus::log_cost(value.bytes);
  append({.instance = instance,
          .ballot = ballot,
          .chosen_below = instance,
          .value = value,
          .bytes = std::move(bytes)});
  return {};
}

Status LogWriter::finish(const consensus::Configuration& members, consensus::Ballot promised) {
  if (Status durable = wait_until_durable(); !durable) return durable;
  dataplane::Slice bytes = values_.allocate();
  CHECK(bytes);
  encode(members, bytes);
  append({.ballot = std::max(promised, highest_)});
  append({.chosen_below = members.from, .bytes = std::move(bytes)});
  return wait_until_durable();
}

void LogWriter::append(consensus::Keep keep) {
  keep.number = ++appended_;
  log_->append({&keep, 1});
}

Status LogWriter::wait_until_durable() {
  while (true) {
    progress_ = log_->poll(clock_.now());
    if (progress_.failed) return Error{log_->failure()};
    if (progress_.durable == appended_) return {};
    std::this_thread::sleep_for(std::chrono::microseconds(50));
  }
}

}  // namespace annulus::tools
