#include "statemachine/partition_map.h"

#include <algorithm>
#include <bit>
#include <cstring>

#include "statemachine/batch/tagged_service.h"
#include "statemachine/border_refusal.h"
#include "statemachine/conditional_group.h"

namespace annulus::statemachine {
namespace {

/// The entries of the answer to an atomic group.
class GroupReader {
 public:
  explicit GroupReader(std::span<const std::byte> reply) : rest_(reply) {}
  /// kReplyDropped where there are no more.
  PartAnswer next() {
    if (rest_.size() < sizeof(ReplyEntry)) return {{}, CommandStatus::kReplyDropped, {}};
    const auto& entry = *reinterpret_cast<const ReplyEntry*>(rest_.data());
    const std::size_t bytes = std::min<std::size_t>(entry.bytes, rest_.size() - sizeof entry);
    const PartAnswer answer{{}, CommandStatus{entry.status}, rest_.subspan(sizeof entry, bytes)};
    rest_ = rest_.subspan(
        std::min(sizeof entry + padded(static_cast<std::uint32_t>(bytes)), rest_.size()));
    return answer;
  }

 private:
  std::span<const std::byte> rest_;
};

bool is_conditional_group(std::span<const std::byte> body) {
  return body.size() >= sizeof(AtomicHead) &&
         body[0] == static_cast<std::byte>(SystemCommand::kAtomic) &&
         conditional(*reinterpret_cast<const AtomicHead*>(body.data()));
}

}  // namespace

PartitionMap::PartitionMap(std::uint32_t partitions, std::vector<std::unique_ptr<Service>> services,
                           const std::vector<PartitionStarts>& starts, bool has_slices)
    : partitions_(partitions),
      services_(std::move(services)),
      layout_(has_slices),
      scratch_(std::make_unique_for_overwrite<std::byte[]>(padded(kReplyBytesMax))) {
  CHECK(partitions > 0 && partitions <= kPartitionsMax && services_.size() == starts.size());
  for (std::size_t id = 0; id < services_.size(); ++id) {
    OwnedService* const owned = services_[id] == nullptr ? nullptr : services_[id]->owned();
    if (owned != nullptr && !starts[id].empty() && owned->hold({0, owned->key_classes() - 1})) {
      layout_.divide(static_cast<std::uint8_t>(id), *owned, starts[id]);
      if (tagged_service_ == 0 && owned->tagged() != nullptr)
        tagged_service_ = static_cast<std::uint8_t>(id);
    }
  }
}

/// A client without the service's code needs only the version.
void PartitionMap::use_tag_rules(const TagRuleSet& rules) {
  if (tagged_service_ == 0 || services_[tagged_service_]->owned()->tagged()->use_tag_rules(rules)) {
    tag_rules_version_ = rules.version;
  }
}

std::uint32_t PartitionMap::place(std::uint8_t service, std::span<const std::byte> body) const {
  const PartitionNeeds needs = layout_.needs(service, body);
  if (std::has_single_bit(raw(needs.partitions))) return std::countr_zero(raw(needs.partitions));
  return needs.are_dependent ? kNowhere : kSeveral;
}

PartitionMap::Answer PartitionMap::merge(std::uint8_t service, std::span<const std::byte> body,
                                         std::span<const Part> parts,
                                         std::uint32_t reply_bytes_max) {
  std::size_t bytes = 0;
  for (const Part& part : parts) bytes += part.bytes.size();
  // Short parts make a short answer, for which the usual memory is enough.
  reply_bytes_max_ =
      bytes > kReplyBytesMax / 2 ? reply_bytes_max : std::min(reply_bytes_max, kReplyBytesMax);
  if (reply_bytes_max_ > scratch_bytes_) {
    scratch_bytes_ = reply_bytes_max_;
    scratch_ = std::make_unique_for_overwrite<std::byte[]>(padded(scratch_bytes_));
  }
  if (service == kSystemService) return merge_group(body, parts);
  std::vector<PartAnswer> answers;
  for (const Part& part : parts) {
    answers.push_back({layout_.classes_in(part.partitions, service), part.status, part.bytes});
  }
  return merge_one(service, body, answers);
}

void PartitionMap::release() {
  if (scratch_bytes_ == kReplyBytesMax) return;
  scratch_bytes_ = kReplyBytesMax;
  scratch_ = std::make_unique_for_overwrite<std::byte[]>(padded(scratch_bytes_));
  group_ = std::vector<std::byte>();
}

/// What some say that they have no part in is what the others say.
PartitionMap::Answer PartitionMap::merge_one(std::uint8_t service, std::span<const std::byte> body,
                                             std::span<const PartAnswer> parts) {
  answers_.clear();
  std::span<const std::byte> explanation;
  for (const PartAnswer& part : parts) {
    if (is_border_refusal(part.status, part.bytes.size())) explanation = part.bytes;
    if (part.status != CommandStatus::kOtherPartition) answers_.push_back(part);
  }
  if (answers_.empty()) return {CommandStatus::kOtherPartition, explanation};
  const OwnedService* const owned = layout_.divided(service);
  const Command command{nullptr, body};
  if (answers_.size() == 1 || owned == nullptr) return {answers_[0].status, answers_[0].bytes};
  // One that failed has no answer to put together.
  for (const PartAnswer& part : answers_) {
    if (part.status != CommandStatus::kOk) return {part.status, part.bytes};
  }
  std::array<Replies::Entry, 1> entries;
  Replies replies({scratch_.get(), padded(scratch_bytes_)}, entries, reply_bytes_max_);
  owned->merge(command, answers_, replies);
  CHECK(replies.count() == 1);
  return {entries[0].status, replies.bytes(entries[0])};
}

PartitionMap::Answer PartitionMap::merge_group(std::span<const std::byte> body,
                                               std::span<const Part> parts) {
  // A condition fails wherever its keys are not held, so only the group's own partition knows.
  const std::uint32_t home = is_conditional_group(body) ? place(kSystemService, body) : kSeveral;
  for (const Part& part : parts) {
    if (home < kSeveral && (raw(part.partitions) >> home & 1U) != 0)
      return {part.status, part.bytes};
  }
  for (const Part& part : parts) {
    if (part.status != CommandStatus::kOk) return {part.status, part.bytes};
  }
  // To the engine's other commands, all groups that have anything to say give the same answer.
  const bool group = !body.empty() && body[0] == static_cast<std::byte>(SystemCommand::kAtomic);
  if (parts.size() == 1 || !group) {
    const auto size = [](const Part& part) { return part.bytes.size(); };
    return {CommandStatus::kOk, std::ranges::max_element(parts, {}, size)->bytes};
  }
  const auto& head = *reinterpret_cast<const AtomicHead*>(body.data());
  std::vector<AtomicCommand> commands(std::min<std::uint32_t>(head.count, kAtomicPartsMax));
  std::uint32_t count = 0;
  if (!parse_atomic(body, commands, count)) return {CommandStatus::kMalformed, {}};
  std::vector<GroupReader> readers;
  for (const Part& part : parts) readers.emplace_back(part.bytes);
  group_.clear();
  std::vector<PartAnswer> answers(parts.size());
  for (std::uint32_t i = 0; i < count; ++i) {
    const std::uint8_t service = commands[i].service;
    for (std::size_t at = 0; at < parts.size(); ++at) {
      answers[at] = readers[at].next();
      answers[at].classes = layout_.classes_in(parts[at].partitions, service);
    }
    const Answer answer = merge_one(service, commands[i].body, answers);
    // As one replica would have answered: with what fits.
    const std::size_t room = reply_bytes_max_ - group_.size() - (count - i) * sizeof(ReplyEntry);
    const bool fits = padded(static_cast<std::uint32_t>(answer.bytes.size())) <= room;
    const std::span<const std::byte> bytes = fits ? answer.bytes : std::span<const std::byte>();
    const ReplyEntry entry{
        0, static_cast<std::uint8_t>(fits ? answer.status : CommandStatus::kReplyDropped), 0,
        static_cast<std::uint32_t>(bytes.size())};
    const std::size_t begin = group_.size();
    group_.resize(begin + sizeof entry + padded(static_cast<std::uint32_t>(bytes.size())));
    std::memcpy(&group_[begin], &entry, sizeof entry);
    if (!bytes.empty()) std::memcpy(&group_[begin + sizeof entry], bytes.data(), bytes.size());
  }
  return {CommandStatus::kOk, group_};
}

}  // namespace annulus::statemachine
