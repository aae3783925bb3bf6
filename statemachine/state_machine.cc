// A state machine as a Service. Its segments are empty but while the state is copied or installed:
// save() fills them, load() reads them.
#include "statemachine/state_machine.h"

#include <algorithm>
#include <cstdio>
#include <optional>
#include <utility>
#include <vector>

#include "dataplane/hash.h"
#include "dataplane/quoting.h"

namespace annulus::statemachine {
namespace {

constexpr std::uint32_t kSegmentBytes = 1u << 20;
constexpr std::uint32_t kKeyClass = 0;  // the only one: commands are not told apart

/// One stretch of what save() wrote. Segments are installed in any order.
struct Stretch {
  SegmentHeader header;
  u32le index;
  u32le count;  // of all
};
constexpr std::uint32_t kStretchBytes = kSegmentBytes - sizeof(Stretch);

std::uint32_t segments_for(std::uint64_t bytes) {
  return static_cast<std::uint32_t>(
      std::max<std::uint64_t>((bytes + kStretchBytes - 1) / kStretchBytes, 1));
}

/// Into a store whose segments, if there are any, were prepared for this.
class SegmentWriter final : public StateWriter {
 public:
  SegmentWriter(SegmentStore& store, bool keeps_padding)
      : StateWriter(keeps_padding), store_(store) {}

  /// All was written. Returns how many bytes: more than the store holds, if it was too much.
  std::uint64_t end() {
    if (used_ == 0) room_ = next();
    if (full_) return written_ - room_.size();
    while (store_.count() > used_) store_.destroy(SegmentId{store_.count() - 1});
    for (std::uint32_t i = 0; i < used_; ++i) stretch(i).count = used_;
    stretch(used_ - 1).header.used_bytes = kSegmentBytes - static_cast<std::uint32_t>(room_.size());
    return written_ - room_.size();
  }
  bool full() const { return full_; }

 private:
  Stretch& stretch(std::uint32_t i) { return *reinterpret_cast<Stretch*>(store_.at(SegmentId{i})); }
  std::span<std::byte> next() override {
    written_ += kStretchBytes;
    full_ = full_ || (used_ == store_.count() && !store_.create(kKeyClass));
    if (full_) {  // what does not fit is counted, so that it can be told
      beyond_.resize(kStretchBytes);
      return beyond_;
    }
    stretch(used_).header.used_bytes = kSegmentBytes;
    stretch(used_).index = used_;
    return {store_.at(SegmentId{used_++}) + sizeof(Stretch), kStretchBytes};
  }

  SegmentStore& store_;
  std::uint32_t used_ = 0;  // segments: they have the first ids
  std::vector<std::byte> beyond_;
  std::uint64_t written_ = 0;  // as if the room were used up
  bool full_ = false;
};

class SegmentReader final : public StateReader {
 public:
  SegmentReader(const SegmentStore& store, std::span<const SegmentId> ids)
      : StateReader(bytes_in(store, ids)), store_(store), ids_(ids) {}

  using StateReader::has_read_padding;

 private:
  static std::uint64_t bytes_in(const SegmentStore& store, std::span<const SegmentId> ids) {
    std::uint64_t bytes = 0;
    for (const SegmentId id : ids) bytes += store.bytes(id).size() - sizeof(Stretch);
    return bytes;
  }
  std::span<const std::byte> next() override {
    const SegmentId id = ids_.front();
    ids_ = ids_.subspan(1);
    return store_.bytes(id).subspan(sizeof(Stretch));
  }

  const SegmentStore& store_;
  std::span<const SegmentId> ids_;
};

class HashWriter final : public StateWriter {
 public:
  explicit HashWriter(bool keeps_padding) : StateWriter(keeps_padding) {}

  std::uint64_t end() { return hash_of(buffer_.size() - room_.size()); }
  /// At least so many were written, and not much less.
  std::uint64_t bytes() const { return bytes_; }

 private:
  std::uint64_t hash_of(std::size_t bytes) const {
    return dataplane::hash_bytes(std::span(buffer_).first(bytes), hash_);
  }
  std::span<std::byte> next() override {
    if (bytes_ != 0) hash_ = hash_of(buffer_.size());
    bytes_ += buffer_.size();
    return buffer_;
  }

  std::vector<std::byte> buffer_ = std::vector<std::byte>(64u << 10);
  std::uint64_t hash_ = 0;
  std::uint64_t bytes_ = 0;
};

class MachineService final : public Service {
 public:
  MachineService(std::string name, std::uint8_t id, MakeStateMachine make,
                 std::uint64_t state_bytes_max)
      : name_(std::move(name)),
        id_(id),
        state_bytes_max_(state_bytes_max),
        make_(std::move(make)),
        machine_(make_()) {
    release_segments();
  }

  const char* name() const override { return name_.c_str(); }

  void footprint(std::span<const std::byte> body, Footprint& footprint) const override {
    footprint.add({0, 0, !machine_->reads_only(text(body))});
  }

  void execute(std::span<const Command> commands, Replies& replies) override {
    for (const Command& command : commands) {
      if (!machine_->reads_only(text(command.body))) {
        hash_.reset();
        keeps_padding_ = !replies.rules().zeroes_padding();
      }
      const StateMachine::Reply reply =
          machine_->execute_at_version(replies.version(), text(command.body));
      const auto bytes =
          static_cast<std::uint32_t>(std::min<std::size_t>(reply.bytes.size(), ~std::uint32_t{0}));
      const std::span<std::byte> room = replies.reserve(bytes);
      if (room.size() < reply.bytes.size()) {
        replies.done(CommandStatus::kTooLarge);
        continue;
      }
      std::ranges::copy(std::as_bytes(std::span(reply.bytes)), room.begin());
      replies.done(reply.status, bytes);
    }
  }

  SegmentStore& segments() override { return *segments_; }

  /// Memory that the host has not given yet takes many times as long to write to as save() does: so
  /// it is asked how much there is, and that is touched.
  bool prepare_segments(std::uint64_t bytes) override {
    constexpr std::uint64_t kPageBytes = 4'096;
    constexpr std::uint64_t kLineBytes = 64;
    if (wanted_ == 0) {
      HashWriter writer(keeps_padding_);
      machine_->save(writer);
      wanted_ = segments_for(std::min(writer.bytes() / 8 * 9, state_bytes_max_));  // it may grow
    }
    for (std::uint64_t seen = 0; seen < bytes; seen += kLineBytes, touched_ += kPageBytes) {
      if (touched_ == std::uint64_t{wanted_} * kSegmentBytes) return true;
      if (touched_ % kSegmentBytes == 0) {
        const std::optional<SegmentId> id = segments_->create(kKeyClass);
        CHECK(id.has_value());
        segments_->header(*id).used_bytes = kSegmentBytes;
      } else {
        segments_->at(SegmentId{0})[touched_] = std::byte{};
      }
    }
    return false;
  }
  Status before_segments_copied() override {
    SegmentWriter writer(*segments_, keeps_padding_);
    machine_->save(writer);
    const std::uint64_t bytes = writer.end();
    const std::string takes = "the state of service '" + name_ + "' takes " +
                              std::to_string((bytes >> 20) + 1) + " MiB of the " +
                              std::to_string(state_bytes_max_ >> 20) + " that its memory_mb allows";
    if (writer.full()) {
      release_segments();
      return Error{takes + ": raise memory_mb on all nodes, or delete some of the service's data"};
    }
    if (bytes > state_bytes_max_ / 4 * 3) {
      std::fprintf(stderr, "warning: %s; a larger state cannot be checkpointed or transferred\n",
                   takes.c_str());
    }
    return {};
  }
  void after_segments_copied() override { release_segments(); }

  Status on_segments_installed() override {
    const Result<std::vector<SegmentId>> ids = in_order();
    if (!ids) return ids.error();
    hash_.reset();
    machine_.reset();  // there may be no room for both
    machine_ = make_();
    keeps_padding_ = false;
    if (ids->empty()) return {};
    SegmentReader reader(*segments_, *ids);
    machine_->load(reader);
    keeps_padding_ = reader.has_read_padding();
    if (reader.more()) reader.fail("it leaves some of what save() wrote unread");
    if (!reader.status()) {
      return Error{
          "load() of service '" + name_ +
          "' does not take the state: " + log_text(reader.status().error().message) +
          ". It must read exactly what save() wrote, in this or an older version of the program"};
    }
    release_segments();
    return {};
  }

  std::uint32_t key_classes() const override { return 1; }
  void hashes(std::span<ContentHash> per_class) const override {
    if (!hash_) return recompute_hashes(per_class);
    per_class[0] = {};
    per_class[0].add(*hash_);
  }
  /// Differs from the other if a command changed the state that is said to only read.
  void recompute_hashes(std::span<ContentHash> per_class) const override {
    HashWriter writer(keeps_padding_);
    machine_->save(writer);
    const std::uint64_t hash = writer.end();
    if (!hash_) hash_ = hash;
    per_class[0] = {};
    per_class[0].add(hash);
  }

 private:
  static std::string_view text(std::span<const std::byte> bytes) {
    return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
  }
  /// Gives their memory back, too.
  void release_segments() {
    wanted_ = 0;
    touched_ = 0;
    segments_.emplace(id_, kSegmentBytes, segments_for(state_bytes_max_));
  }
  Result<std::vector<SegmentId>> in_order() const {
    std::vector<SegmentId> ids(segments_->count());
    std::vector<bool> found(ids.size());
    for (std::uint32_t i = 0; i < segments_->id_end(); ++i) {
      const SegmentId id{i};
      if (!segments_->live(id)) continue;
      const auto& stretch = *reinterpret_cast<const Stretch*>(segments_->at(id));
      if (segments_->bytes(id).size() < sizeof stretch || stretch.count != ids.size() ||
          stretch.index >= ids.size() || found[stretch.index]) {
        return Error{"the state of service '" + name_ + "' is not whole"};
      }
      ids[stretch.index] = id;
      found[stretch.index] = true;
    }
    return ids;
  }

  const std::string name_;
  const std::uint8_t id_;
  const std::uint64_t state_bytes_max_;
  const MakeStateMachine make_;
  std::unique_ptr<StateMachine> machine_;
  /// It follows the level of the last write. A loaded state is saved as it came, to keep its hash.
  bool keeps_padding_ = false;
  std::optional<SegmentStore> segments_;
  std::uint32_t wanted_ = 0;                   // segments for the next copy
  std::uint64_t touched_ = 0;                  // bytes of them
  mutable std::optional<std::uint64_t> hash_;  // of the state, since it was changed last
};

}  // namespace

std::unique_ptr<Service> make_service(std::string name, std::uint8_t id, MakeStateMachine make,
                                      std::uint64_t state_bytes_max) {
  return std::make_unique<MachineService>(std::move(name), id, std::move(make), state_bytes_max);
}

}  // namespace annulus::statemachine
