#include "dataplane/dpdk/group_table.h"

#include <algorithm>

namespace annulus::dataplane {
namespace {

/// The start of a report, and of each group record in a version 3 report (RFC 3376, 4.2).
struct ReportHeader {
  std::uint8_t type;
  std::array<std::uint8_t, 3> ignored;
  u32be group_or_count;  // The group in versions 1 and 2. In version 3, the number of records.
};
struct GroupRecord {
  std::uint8_t type;
  std::uint8_t auxiliary_words;
  u16be source_count;
  u32be group;
};
static_assert(sizeof(ReportHeader) == 8 && sizeof(GroupRecord) == 8);

/// Returns the header at the start of `bytes`, or null if it does not fit.
template <typename Header>
const Header* leading(std::span<const std::byte> bytes) {
  return bytes.size() < sizeof(Header) ? nullptr : reinterpret_cast<const Header*>(bytes.data());
}

std::span<const std::byte> after(std::span<const std::byte> bytes, std::size_t skipped) {
  return bytes.subspan(std::min(skipped, bytes.size()));
}

}  // namespace

void GroupTable::snoop(std::span<const std::byte> frame, std::uint32_t port) {
  constexpr std::uint8_t kVersion1Report = 0x12;
  constexpr std::uint8_t kVersion2Report = 0x16;
  constexpr std::uint8_t kVersion3Report = 0x22;
  const auto packet = after(frame, sizeof(EthernetHeader));
  const auto* ip = leading<Ipv4Header>(packet);
  if (ip == nullptr || ip->protocol != kProtocolIgmp) return;
  if (leading<EthernetHeader>(frame)->type != kEtherTypeIpv4) return;
  const auto message = after(packet, ip->header_bytes());
  const auto* report = leading<ReportHeader>(message);
  if (report == nullptr) return;
  if (report->type == kVersion1Report || report->type == kVersion2Report) {
    add(report->group_or_count, port);
  }
  if (report->type != kVersion3Report) return;
  auto records = after(message, sizeof(ReportHeader));
  for (std::uint32_t left = report->group_or_count & 0xffffU; left > 0; --left) {
    const auto* record = leading<GroupRecord>(records);
    if (record == nullptr) return;
    add(record->group, port);
    const std::size_t words = std::size_t{record->source_count} + record->auxiliary_words;
    records = after(records, sizeof(GroupRecord) + 4 * words);
  }
}

void GroupTable::add(std::uint32_t group, std::uint32_t port) {
  // Hosts need not report the groups of 224.0.0.0/24, so their addresses go everywhere (RFC 4541).
  if (!Endpoint{group, 0}.multicast() || (group & 0x7fff00U) == 0) return;
  const MacAddress mac = multicast_mac(group);
  for (Group& known : std::span{groups_}.first(count_)) {
    if (known.mac != mac) continue;
    known.members |= Ports{1} << port;
    return;
  }
  if (count_ < groups_.size()) groups_[count_++] = {mac, Ports{1} << port};
}

GroupTable::Ports GroupTable::members(const MacAddress& to) const {
  for (const Group& known : std::span{groups_}.first(count_)) {
    if (known.mac == to) return known.members;
  }
  return kAllPorts;
}

}  // namespace annulus::dataplane
