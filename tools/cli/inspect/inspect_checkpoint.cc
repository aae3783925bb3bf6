// `annulus inspect checkpoint`: what a replica keeps of its state on disk, every checksum verified.
#include <algorithm>
#include <array>
#include <cstdio>
#include <filesystem>
#include <map>
#include <nlohmann/json.hpp>

#include "recovery/import/old_format.h"
#include "recovery/store/catalog.h"
#include "recovery/store/store_disk.h"
#include "recovery/uring_disk.h"
#include "tools/cli/inspect/inspect_checkpoint.h"

namespace annulus::tools {
namespace {

using recovery::CheckpointHead;
using recovery::CheckpointSegment;
using recovery::HeadState;
using recovery::kBlockBytes;

constexpr std::size_t kSegmentsNamed = 8;

/// Whether the file ends before so many bytes from that block on.
bool beyond(const recovery::Disk& disk, std::uint64_t block, std::uint64_t bytes) {
  return block + recovery::blocks_of(bytes) > disk.bytes() / kBlockBytes;
}

/// What the replica does with it, and what is to be done.
std::string verdict(const nlohmann::json& found) {
  const nlohmann::json& copies = found["checkpoints"];
  if (!found["usable"].get<bool>()) {
    return "NOT USABLE: the replica will fetch its state from another replica, or replay the "
           "acceptors' logs if they still hold every instance. If neither is possible, restore a "
           "backup of the cluster. Check this disk for errors";
  }
  const bool head = copies.back()["state"] == "head damaged";
  if (copies[0]["state"] == "whole" && !head) {
    return "usable: the replica starts from the newest intact checkpoint";
  }
  const nlohmann::json& whole = copies[0]["state"] == "whole" ? copies[0] : copies[1];
  return std::string("DAMAGED: the intact checkpoint ") + (head ? "may be" : "is") +
         " the older one. It is usable only while the acceptors' logs still hold instance " +
         std::to_string(whole["instance"].get<std::uint64_t>() + 1) +
         "; otherwise the replica must fetch its state from another replica";
}

/// Reads all that a head lists. What a replica that is running writes meanwhile may overtake this.
void verify(recovery::Disk& disk, const CheckpointHead& head, nlohmann::json& copy) {
  std::vector<CheckpointSegment> list;
  if (!read_list(disk, head, list)) {
    const bool cut = beyond(disk, head.list, head.segments * sizeof(CheckpointSegment));
    copy["state"] = cut ? "cut short" : "list damaged";
    return;
  }
  std::uint32_t longest = 0;
  for (const CheckpointSegment& each : list) longest = std::max<std::uint32_t>(longest, each.bytes);
  const std::size_t room = (recovery::blocks_of(longest) + 1) * kBlockBytes;
  const recovery::Aligned memory = recovery::aligned(room);
  std::map<std::uint32_t, std::pair<std::uint64_t, std::uint64_t>> services;
  nlohmann::json damage = nlohmann::json::array();
  bool cut = false;
  for (const CheckpointSegment& each : list) {
    if (each.bytes == 0) continue;
    if (const Status read = read_segment(disk, each, {memory.get(), room}); !read) {
      const bool lacks = beyond(disk, each.block, each.bytes);
      damage.push_back({{"at", each.block * kBlockBytes},
                        {"bytes", each.bytes.get()},
                        {"service", each.service},
                        {"fault", lacks ? "the file ends before it" : read.error().message}});
      cut |= lacks;
    }
    auto& [segments, bytes] = services[each.service];
    ++segments;
    bytes += each.bytes;
  }
  copy["damaged_segments"] = damage.size();
  if (!damage.empty()) copy["state"] = cut ? "cut short" : "segments damaged";
  copy["damage"] = std::move(damage);
  copy["services"] = nlohmann::json::array();
  for (const auto& [service, sum] : services) {
    copy["services"].push_back(
        {{"service", service}, {"segments", sum.first}, {"bytes", sum.second}});
  }
}

Error state_of_unreadable_part(const recovery::Disk& disk, const recovery::Extent& part) {
  return Error{part.end() > disk.bytes() ? "cut short" : "list damaged"};
}

/// The extents that a root needs. If its own parts cannot be read, the error is the root's state.
Result<std::vector<recovery::Extent>> list_root(recovery::Disk& disk,
                                                const recovery::RootHead& head) {
  using recovery::Extent;
  using recovery::ExtentKind;
  const recovery::Io index = read_now(disk, head.index);
  const auto parts = index.content(head.index);
  if (!parts) return state_of_unreadable_part(disk, head.index);
  std::map<std::uint32_t, recovery::UnitRecord> units;
  std::vector<Extent> extents;
  for (const Extent& part : recovery::items_of<Extent>(*parts)) {
    const recovery::Io io = read_now(disk, part);
    const auto bytes = io.content(part);
    if (!bytes) return state_of_unreadable_part(disk, part);
    if (part.kind == ExtentKind::kUnits) {
      for (const auto& unit : recovery::items_of<recovery::UnitRecord>(*bytes))
        units[unit.unit] = unit;
    } else if (part.kind == ExtentKind::kManifest) {
      std::ranges::copy_if(recovery::items_of<Extent>(*bytes), std::back_inserter(extents),
                           [&units](const Extent& extent) {
                             const auto unit = units.find(extent.unit);
                             return unit != units.end() && unit->second.needs(extent);
                           });
    } else {
      extents.push_back(part);
    }
  }
  return extents;
}

void verify_root(recovery::Disk& disk, const recovery::RootHead& head, nlohmann::json& copy) {
  const auto extents = list_root(disk, head);
  copy["bytes"] = 0;
  if (!extents) {
    copy["state"] = extents.error().message;
    return;
  }
  std::map<std::uint32_t, std::pair<std::uint64_t, std::uint64_t>> services;
  std::uint64_t total = 0;
  copy["damage"] = copy["services"] = nlohmann::json::array();
  for (const recovery::Extent& each : *extents) {
    const statemachine::ClassId unit{each.unit.get()};
    if (const auto read = read_now(disk, each).content(each); !read) {
      const bool lacks = each.end() > disk.bytes();
      copy["damage"].push_back(
          {{"at", each.offset.get()},
           {"bytes", each.bytes.get()},
           {"service", service_of(unit)},
           {"unit", statemachine::UnitTable::describe(unit)},
           {"fault", lacks ? "the file ends before it" : read.error().message}});
      if (copy["state"] != "cut short") copy["state"] = lacks ? "cut short" : "segments damaged";
    }
    ++services[service_of(unit)].first;
    services[service_of(unit)].second += each.bytes;
    total += each.bytes;
  }
  copy["bytes"] = total;
  copy["damaged_segments"] = copy["damage"].size();
  for (const auto& [service, sum] : services) {
    copy["services"].push_back(
        {{"service", service}, {"segments", sum.first}, {"bytes", sum.second}});
  }
}

}  // namespace

void print_checkpoint(const nlohmann::json& found) {
  const auto number = [](const nlohmann::json& of, const char* key) {
    return static_cast<unsigned long long>(of[key].get<std::uint64_t>());
  };
  std::printf("%s\n", found["path"].get<std::string>().c_str());
  for (const auto& copy : found["checkpoints"]) {
    std::printf("  %s", copy["state"].get<std::string>().c_str());
    if (copy.contains("instance")) {
      std::printf(": the state after instance %llu of replica %llu, cluster %016llx; %llu bytes",
                  number(copy, "instance"), number(copy, "node"), number(copy, "cluster"),
                  number(copy, "bytes"));
    }
    std::printf("\n");
    if (!copy.contains("services")) continue;
    for (const auto& service : copy["services"]) {
      std::printf("    service %llu: %llu segments, %llu bytes\n", number(service, "service"),
                  number(service, "segments"), number(service, "bytes"));
    }
    const nlohmann::json& damage = copy["damage"];
    for (std::size_t i = 0; i < std::min(damage.size(), kSegmentsNamed); ++i) {
      std::printf("    the segment at byte %llu, of %llu bytes: %s\n", number(damage[i], "at"),
                  number(damage[i], "bytes"), damage[i]["fault"].get<std::string>().c_str());
    }
    if (damage.size() > kSegmentsNamed) {
      std::printf("    and %zu more are damaged\n", damage.size() - kSegmentsNamed);
    }
  }
  std::printf("%s\n", verdict(found).c_str());
}

Result<nlohmann::json> inspect_checkpoint(const std::string& path) {
  const std::string file = std::filesystem::is_directory(path) ? path + "/replica.state" : path;
  std::error_code failure;
  if (!std::filesystem::exists(file, failure) && !failure) {
    return Error{
        file +
        ": no such file; give the 'directory' of a replica, or the path of its replica.state"};
  }
  auto disk = recovery::UringDisk::open_to_read(file);
  if (!disk) return disk.error();
  if (beyond(**disk, recovery::kSegmentsAt, 0)) {
    return Error{file +
                 ": the file is too short to be a checkpoint; it is truncated or is a different "
                 "kind of file. A replica ignores it and starts without saved state"};
  }
  nlohmann::json copies = nlohmann::json::array();
  bool usable = false;
  for (std::uint32_t which = 0; which < 2; ++which) {
    std::array<std::byte, kBlockBytes> block{};
    const auto state = read_head(**disk, which, block);
    const auto& head = *reinterpret_cast<const CheckpointHead*>(block.data());
    if (!state) return state.error();
    if (*state == HeadState::kUnused) continue;
    nlohmann::json copy = {{"state", *state == HeadState::kValid ? "whole" : "head damaged"}};
    if (*state == HeadState::kValid) {
      copy.update({{"format", head.version},
                   {"cluster", head.cluster.get()},
                   {"node", head.node.get()},
                   {"revision", head.revision.get()},
                   {"instance", head.instance.get()},
                   {"bytes", head.bytes.get()}});
      if (head.version > recovery::kImportedVersionLast) {
        verify_root(**disk, *reinterpret_cast<const recovery::RootHead*>(block.data()), copy);
      } else {
        if (head.version != 1) copy["answered"] = head.answered.get();
        verify(**disk, head, copy);
      }
    }
    usable |= copy["state"] == "whole";
    copies.push_back(std::move(copy));
  }
  const auto revision = [](const nlohmann::json& copy) {
    return copy.value("revision", std::uint64_t{0});
  };
  if (copies.size() == 2 && revision(copies[0]) < revision(copies[1])) copies[0].swap(copies[1]);
  // What is being written goes where the older one was, which looks like damage.
  if (copies.size() == 2 && copies[0]["state"] == "whole" && copies[1]["state"] != "whole" &&
      copies[1].contains("revision")) {
    copies[1]["state"] = "older, written over since or damaged";
  }
  // A replica does not go back to the older root for a damaged class: it loads that from a peer.
  if (!copies.empty() && copies[0].contains("damage") && copies[0]["state"] != "whole" &&
      copies[0]["format"] > recovery::kImportedVersionLast) {
    usable = false;
  }
  if (copies.empty()) {
    return Error{file +
                 ": the file holds no checkpoint; none has been written yet, or it is a different "
                 "kind of file"};
  }
  return nlohmann::json{{"path", file}, {"usable", usable}, {"checkpoints", std::move(copies)}};
}

}  // namespace annulus::tools
