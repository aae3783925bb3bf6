#include "services/rdb/stream_reader.h"

#include <algorithm>

#include "services/rdb/duplicate_finder.h"
#include "services/rdb/packed_reader.h"

namespace annulus::statemachine::kv::redis::rdb {
namespace {

/// One XADD cannot have more.
constexpr std::uint64_t kEntryFieldsMax = 1U << 19U;
constexpr std::size_t kNoConsumer = SIZE_MAX;

StreamId read_raw_id(Input& input) { return {input.big_endian(8), input.big_endian(8)}; }

class StreamReader {
 public:
  StreamReader(Encoding encoding, Input& input, ValueSink& sink)
      : encoding_(encoding), input_(input), sink_(sink) {}

  void read() {
    for (std::uint64_t left = input_.length(); left > 0 && input_.ok(); --left) read_node();
    read_counters();
    DuplicateFinder names;
    for (std::uint64_t left = input_.length(); left > 0 && input_.ok(); --left) {
      const Group group = read_group();
      names.add(group.name);
      if (input_.ok()) input_.stop_unless(sink_.on_group(group));
    }
    if (names.has_duplicate()) input_.malformed("a consumer group occurs twice");
    if (encoding_ >= Encoding::kStream4) read_producers();
  }

 private:
  StreamId read_id() { return {input_.length(), input_.length()}; }

  /// A node has an id and field names, to which its entries refer.
  void read_node() {
    std::string key;
    input_.string(key);
    Input key_input(key);
    const StreamId base = read_raw_id(key_input);
    if (!key_input.ok() || key_input.remaining() != 0) input_.malformed("an id has a wrong size");
    PackedReader node(input_, Packing::kListpack);
    const std::uint64_t live = node.expect_integer();
    const std::uint64_t deleted = node.expect_integer();
    read_strings(node, node.expect_integer(), 1, node_names_);
    node.expect_integer();
    const std::uint64_t length_before = length_;
    for (std::uint64_t left = live + deleted; left > 0 && input_.ok(); --left) {
      read_entry(node, base);
    }
    if (node.next(key) || length_ - length_before != live) {
      input_.malformed("a node of a stream has a wrong number of entries");
    }
  }

  void read_strings(PackedReader& node, std::uint64_t fields, std::uint64_t strings_per_field,
                    std::vector<std::string>& to) {
    if (fields == 0) input_.malformed("an entry of a stream has no fields");
    if (fields > kEntryFieldsMax) {
      input_.refuse("an entry has more than " + std::to_string(kEntryFieldsMax) + " fields");
    }
    to.clear();
    while (input_.ok() && to.size() < fields * strings_per_field) node.expect(to.emplace_back());
  }

  void read_entry(PackedReader& node, StreamId base) {
    const std::uint64_t flags = node.expect_integer();
    const StreamId id{base.ms + node.expect_integer(), base.sequence + node.expect_integer()};
    const bool has_node_names = (flags & kEntryHasNodeFields) != 0;
    const std::uint64_t count = has_node_names ? node_names_.size() : node.expect_integer();
    read_strings(node, count, has_node_names ? 1 : 2, strings_);
    node.expect_integer();  // for reading backwards
    if ((flags & kEntryIsDeleted) != 0) return;
    if (id <= newest_) input_.malformed("the ids of a stream do not rise");
    if (!input_.ok()) return;
    fields_.clear();
    for (std::size_t i = 0; i < strings_.size(); ++i) {
      if (has_node_names) fields_.emplace_back(node_names_[i]);
      fields_.emplace_back(strings_[i]);
    }
    if (length_++ == 0) oldest_ = id;
    newest_ = id;
    input_.stop_unless(sink_.on_entry(id, fields_));
  }

  void read_counters() {
    // Some files of Redis count entries that were trimmed, and Redis 7.0 loads them.
    if (input_.length() != length_ && !input_.continues_after_unsupported()) {
      input_.malformed("the length of a stream is wrong");
    }
    counters_ = {.last_id = read_id(), .entries_added = length_};
    if (encoding_ >= Encoding::kStream2) {
      read_id();  // that of the first entry
      counters_.max_deleted_id = read_id();
      counters_.entries_added = input_.length();
    }
    if (counters_.last_id < newest_ || counters_.entries_added < length_ ||
        counters_.entries_added > INT64_MAX) {
      input_.malformed("the counters of a stream contradict its entries");
    }
    if (input_.ok()) input_.stop_unless(sink_.on_counters(counters_));
  }

  /// The oldest encoding lacks this number. It is known only at the two ends of the stream.
  std::uint64_t entries_until(StreamId id) const {
    if (length_ == 0 || id == counters_.last_id) return length_;
    if (id > oldest_) return Group::kUnknownCount;
    return id == oldest_ ? 1 : 0;
  }

  Group read_group() {
    Group group;
    input_.string(group.name);
    group.last_delivered = read_id();
    group.entries_read =
        encoding_ >= Encoding::kStream2 ? input_.length() : entries_until(group.last_delivered);
    for (std::uint64_t left = input_.length(); left > 0 && input_.ok(); --left) {
      const StreamId id = read_raw_id(input_);
      if (!group.pending.empty() && id <= group.pending.back().id) {
        input_.malformed("the ids of pending entries do not rise");
      }
      group.pending.push_back({id, input_.little_endian(8), input_.length(), kNoConsumer});
    }
    read_consumers(group);
    const std::uint64_t released = encoding_ >= Encoding::kStream5 ? input_.length() : 0;
    if (released != 0) {
      input_.unsupported("its group " + quoted_name(group.name) +
                         " has entries that XNACK has released, which Annulus does not have");
      for (std::uint64_t left = released; left > 0 && input_.ok(); --left) read_raw_id(input_);
      std::erase_if(group.pending, [](const auto& entry) { return entry.consumer == kNoConsumer; });
    }
    for (const Group::Pending& pending : group.pending) {
      if (pending.consumer == kNoConsumer) input_.malformed("a pending entry has no consumer");
    }
    return group;
  }

  void read_consumers(Group& group) {
    DuplicateFinder names;
    std::uint64_t name_bytes = 0;
    for (std::uint64_t left = input_.length(); left > 0 && input_.ok(); --left) {
      Group::Consumer& consumer = group.consumers.emplace_back();
      input_.string(consumer.name);
      names.add(consumer.name);
      name_bytes += consumer.name.size();
      if (name_bytes > kStringBytesMax) input_.refuse("the names of its consumers are too long");
      consumer.seen_time_ms = input_.little_endian(8);
      if (encoding_ >= Encoding::kStream3) input_.bytes(8);
      read_owned_entries(group);
    }
    if (names.has_duplicate()) input_.malformed("a consumer occurs twice");
  }

  /// Gives pending entries to the group's last consumer.
  void read_owned_entries(Group& group) {
    for (std::uint64_t left = input_.length(); left > 0 && input_.ok(); --left) {
      const StreamId id = read_raw_id(input_);
      const auto found = std::ranges::lower_bound(group.pending, id, {}, &Group::Pending::id);
      if (found == group.pending.end() || found->id != id || found->consumer != kNoConsumer) {
        return input_.malformed("a consumer has an entry that is not pending for it");
      }
      found->consumer = group.consumers.size() - 1;
    }
  }

  /// Two settings precede the producers, and two statistics follow them.
  void read_producers() {
    input_.length();
    input_.length();
    std::string name;
    for (std::uint64_t producers = input_.length(); producers > 0 && input_.ok(); --producers) {
      input_.unsupported(
          "it has records of idempotent producers (IDMP), which Annulus does not have");
      input_.string(name);
      for (std::uint64_t left = input_.length(); left > 0 && input_.ok(); --left) {
        input_.string(name);
        read_id();
      }
    }
    input_.length();
    input_.length();
  }

  Encoding encoding_;
  Input& input_;
  ValueSink& sink_;
  std::vector<std::string> node_names_;
  std::vector<std::string> strings_;
  std::vector<std::string_view> fields_;
  std::uint64_t length_ = 0;
  StreamId oldest_;
  StreamId newest_;
  Counters counters_;
};

}  // namespace

void read_stream(Encoding encoding, Input& input, ValueSink& sink) {
  StreamReader(encoding, input, sink).read();
}

}  // namespace annulus::statemachine::kv::redis::rdb
