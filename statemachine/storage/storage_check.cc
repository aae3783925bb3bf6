#include "statemachine/storage_check.h"

#include <algorithm>
#include <numeric>
#include <random>
#include <utility>

#include "statemachine/batch/index_weight.h"
#include "statemachine/class_storage.h"
#include "statemachine/service_harness.h"
#include "statemachine/storage/segment_watch.h"

namespace annulus::statemachine {
namespace {

constexpr std::uint32_t kCheckOwners = 3;
constexpr std::uint32_t kCheckReplyBytes = 1u << 20;

/// Everything that ClassStorage::summarize() says about a class.
struct ClassState {
  ClassState() = default;
  ClassState(OwnedService& service, std::uint32_t key_class) {
    summary = service.class_storage()->summarize(key_class, &extra);
  }
  /// Fails with the name of the first part that differs.
  Status compare(const ClassState& other) const {
    if (summary.hash != other.summary.hash) return Error{"its hash differs"};
    if (summary.weight != other.summary.weight) return Error{"its weight differs"};
    if (summary.index_weight != other.summary.index_weight) {
      return Error{"the weight of its index differs"};
    }
    return extra == other.extra ? Status() : Error{"its extra bytes differ"};
  }

  std::vector<std::byte> extra;
  ClassSummary summary;
};

/// A single-class write with its answer, or one effect of a write that spans classes.
struct TailRecord {
  std::size_t command = 0;  // counted from 1
  std::vector<std::byte> bytes;
  std::optional<Answer> answer;  // An effect has none.
  bool is_write = false;         // The effect is described by a write.
};

struct StoredClass {
  ClassState state;  // when the image was taken
  std::vector<std::vector<std::byte>> segments;
  std::vector<TailRecord> tail;
};

class EffectList final : public EffectSink {
 public:
  std::span<std::byte> add(std::uint32_t key_class, std::uint32_t bytes) override {
    return effects.emplace_back(key_class, TailRecord{0, std::vector<std::byte>(bytes), {}})
        .second.bytes;
  }
  bool add_write(std::uint32_t key_class, std::span<const std::byte> body) override {
    effects.emplace_back(key_class, TailRecord{0, {body.begin(), body.end()}, {}, true});
    return true;
  }
  std::vector<std::pair<std::uint32_t, TailRecord>> effects;
};

class UnwantedEffects final : public EffectSink {
 public:
  std::span<std::byte> add(std::uint32_t /*key_class*/, std::uint32_t /*bytes*/) override {
    return {};
  }
  bool add_write(std::uint32_t /*key_class*/, std::span<const std::byte> /*body*/) override {
    return true;
  }
};

/// Makes one call of a service at a time, and returns its answer.
class Caller {
 public:
  explicit Caller(std::uint16_t version) : version_(version) {}

  template <typename Call>
  Answer operator()(Call call) {
    Replies::Entry entry{};
    Replies replies(memory_, {&entry, 1}, kCheckReplyBytes);
    replies.set_versions(consensus::kNewestLevel, version_);
    call(replies);
    CHECK(replies.count() == 1);
    const std::span<const std::byte> bytes = replies.bytes(entry);
    return {entry.status, {reinterpret_cast<const char*>(bytes.data()), bytes.size()}};
  }

 private:
  const std::uint16_t version_;
  std::vector<std::byte> memory_ = std::vector<std::byte>(kCheckReplyBytes);
};

Status with_context(const std::string& context, const Status& status) {
  return status.ok() ? status : Error{context + status.error().message};
}

/// Executes commands on the original service, and keeps an image and a tail of each class.
class Recorder {
 public:
  Recorder(OwnedService& service, const KeyClasses& held, std::mt19937_64& random,
           std::uint16_t version)
      : service_(service),
        held_(held),
        random_(random),
        watch_(service.segments(), service.key_classes()),
        stored_(service.key_classes()),
        call_(version) {
    for (std::uint32_t c = 0; c < stored_.size(); ++c) stored_[c].state = {service, c};
  }

  const StoredClass& stored(std::uint32_t key_class) const { return stored_[key_class]; }

  /// The watch ensures that a copy made in the background would have these same bytes.
  void take_image(std::uint32_t key_class) {
    StoredClass& stored = stored_[key_class] = {};
    stored.state = {service_, key_class};
    for (const SegmentId id : service_.segments().segments_of(key_class)) {
      const std::span<const std::byte> bytes = service_.segments().bytes(id);
      stored.segments.emplace_back(bytes.begin(), bytes.end());
    }
    std::shuffle(stored.segments.begin(), stored.segments.end(), random_);
  }

  /// Finds changes of segments that lie outside the routes of the commands that made them.
  Status check_all_segments() {
    return with_context("a command whose route lacks the class ", watch_.check({}, true));
  }

  /// Executes the command in one of the ways in which a replica may.
  Status execute(std::size_t number, const Command& command, Answer& answer) {
    Route route;
    service_.route({&command, 1}, {&route, 1});
    Footprint footprint;
    service_.footprint(command.body, footprint);
    const Step step{number,
                    command,
                    {route.first_class, route.last_class},
                    std::ranges::any_of(footprint.accesses(), &Access::write)};
    const std::string name = "command " + std::to_string(number) + " ";
    const bool may_own = route.growth <= service_.room() && random_() % 4 != 0;
    if (may_own && step.writes && random_() % 4 == 0) {
      if (Status undone = speculate(step); !undone) return with_context(name, undone);
    }
    const KeyClasses here{std::max(held_.first, route.first_class),
                          std::min(held_.last, route.last_class)};
    if (may_own && here.first < here.last && service_.divides(command)) {
      return with_context(name, execute_parts(step, here, answer));
    }
    return with_context(name, execute_whole(step, may_own, answer));
  }

 private:
  struct Step {
    std::size_t number;
    Command command;
    KeyClasses route;
    bool writes;
  };

  std::uint32_t any_owner() { return static_cast<std::uint32_t>(random_() % kCheckOwners); }

  Status speculate(const Step& step) {
    const std::uint32_t owner = any_owner();
    std::vector<std::byte> inverse;
    if (!service_.make_inverse(owner, step.command, inverse)) return {};
    call_([&](Replies& replies) { service_.execute_owned(owner, {&step.command, 1}, replies); });
    if (Status announced = watch_.check(step.route, true); !announced) return announced;
    service_.apply_inverse(owner, inverse);
    return with_context("has an inverse that ", watch_.check(step.route, true));
  }

  Status execute_whole(const Step& step, bool owned, Answer& answer) {
    const std::uint32_t owner = owned ? any_owner() : 0;
    const std::uint32_t key_class = step.route.first;
    const ClassSummary before = service_.class_storage()->summarize(key_class, nullptr);
    answer = call_([&](Replies& replies) {
      if (owned) return service_.execute_owned(owner, {&step.command, 1}, replies);
      service_.execute({&step.command, 1}, replies);
    });
    if (Status announced = watch_.check(step.route, step.writes); !announced) return announced;
    if (!step.writes) return {};
    if (key_class != step.route.last) return record_effects(step, owner, answer.status, {});
    if (answer.status != CommandStatus::kNoSpace &&
        answer.status != CommandStatus::kOtherPartition) {
      const std::span<const std::byte> body = step.command.body;
      stored_[key_class].tail.push_back({step.number, {body.begin(), body.end()}, answer});
    } else if (service_.class_storage()->summarize(key_class, nullptr) != before) {
      return Error{"changes its class, although it ends with kNoSpace or kOtherPartition"};
    } else if (answer.status == CommandStatus::kNoSpace) {
      return record_effects(step, owner, answer.status, step.route);
    }
    return {};
  }

  Status execute_parts(const Step& step, const KeyClasses& classes, Answer& answer) {
    std::vector<PartAnswer> parts;
    for (std::uint32_t first = classes.first; first <= classes.last;) {
      const auto last = first + static_cast<std::uint32_t>(random_() % (classes.last - first + 1));
      parts.push_back({{first, last}, {}, {}});
      first = last + 1;
    }
    std::vector<std::size_t> order(parts.size());
    std::iota(order.begin(), order.end(), 0);
    std::shuffle(order.begin(), order.end(), random_);
    std::vector<Answer> answers(parts.size());
    for (const std::size_t i : order) {
      const std::uint32_t owner = any_owner();
      PartAnswer& part = parts[i];
      answers[i] = call_([&](Replies& replies) {
        service_.execute_part(owner, step.command, part.classes, replies);
      });
      part.status = answers[i].status;
      part.bytes = std::as_bytes(std::span{answers[i].bytes});
      Status status = watch_.check(part.classes, step.writes);
      if (status && step.writes) status = record_effects(step, owner, part.status, part.classes);
      if (!status) return status;
    }
    answer = call_([&](Replies& replies) { service_.merge(step.command, parts, replies); });
    return {};
  }

  Status record_effects(const Step& step, std::uint32_t owner, CommandStatus status,
                        const KeyClasses& classes) {
    EffectList list;
    service_.class_storage()->record_effects(owner, step.command, status, classes, list);
    // The engine rarely declines an effect, so a service that overlooks it is to fail here instead.
    UnwantedEffects unwanted;
    service_.class_storage()->record_effects(owner, step.command, status, classes, unwanted);
    for (auto& [key_class, effect] : list.effects) {
      if (!classes.has(key_class) || !step.route.has(key_class)) {
        return Error{"records an effect for key class " + std::to_string(key_class) +
                     ", which is outside its route or part"};
      }
      effect.command = step.number;
      stored_[key_class].tail.push_back(std::move(effect));
    }
    return {};
  }

  OwnedService& service_;
  const KeyClasses held_;
  std::mt19937_64& random_;
  SegmentWatch watch_;
  std::vector<StoredClass> stored_;  // by class
  Caller call_;
};

/// Loads stored classes into a new service, one at a time.
class Rebuilder {
 public:
  Rebuilder(OwnedService& service, std::uint16_t version) : service_(service), call_(version) {}

  Status load(std::uint32_t owner, std::uint32_t key_class, const StoredClass& stored) {
    if (Status loaded = load_image(owner, key_class, stored); !loaded) return loaded;
    for (const TailRecord& record : stored.tail) {
      if (!replay(owner, key_class, record)) {
        const std::string command = "command " + std::to_string(record.command);
        return Error{record.answer ? command + " is answered differently when it is replayed. A " +
                                         "write may depend only on its bytes and its own class"
                                   : "apply_effect() refuses an effect of " + command};
      }
    }
    return {};
  }

  /// Empties a class, as a replica does before it loads the class again from another source.
  Status unload(std::uint32_t owner, std::uint32_t key_class) {
    return load_image(owner, key_class, {});
  }

 private:
  Status load_image(std::uint32_t owner, std::uint32_t key_class, const StoredClass& stored) {
    SegmentStore& segments = service_.segments();
    for (const SegmentId id : segments.segments_of(key_class)) segments.destroy(id);
    std::vector<SegmentId> ids;
    for (const std::vector<std::byte>& bytes : stored.segments) {
      const std::optional<SegmentId> id = segments.install(bytes);
      if (!id) return Error{"a new service has no room for its segments"};
      ids.push_back(*id);
      const Status accepted = service_.on_segment_installed(*id);
      if (!accepted) return with_context("on_segment_installed() fails: ", accepted);
    }
    return with_context("load_class() fails: ", service_.class_storage()->load_class(
                                                    owner, key_class, ids, stored.state.extra));
  }

  bool replay(std::uint32_t owner, std::uint32_t key_class, const TailRecord& record) {
    if (!record.answer && !record.is_write) {
      return service_.class_storage()->apply_effect(owner, key_class, record.bytes);
    }
    const Command command{nullptr, record.bytes};
    const Answer answer = call_([&](Replies& replies) {
      service_.execute_owned(owner, {&command, 1}, replies);
    });
    return record.is_write || *record.answer == answer;
  }

  OwnedService& service_;
  Caller call_;
};

/// One run of storage_fault().
class StorageCheck {
 public:
  StorageCheck(const std::function<std::unique_ptr<Service>()>& make,
               const StorageCheckOptions& options)
      : make_(make), options_(options), random_(options.seed), call_(options.version) {}

  Status run(const std::vector<std::string>& bodies) {
    original_ = make_();
    if (original_->owned() == nullptr || original_->owned()->class_storage() == nullptr) {
      return Error{"the service has no class_storage()"};
    }
    if (Status prepared = prepare(*original_->owned()); !prepared) return prepared;
    empty_room_ = original_->owned()->room();
    Recorder recorder(*original_->owned(), held(), random_, options_.version);
    const std::size_t loads = std::max(options_.loads, 1u);
    for (std::size_t load = 0; load < loads; ++load) {
      const std::size_t end = bodies.size() * (load + 1) / loads;
      Status status = execute(recorder, bodies, bodies.size() * load / loads, end);
      if (status) status = recorder.check_all_segments();
      if (!status) return status;
      status = rebuild(recorder);
      if (!status) return with_context("after command " + std::to_string(end) + ", ", status);
    }
    return {};
  }

 private:
  KeyClasses held() const { return options_.held.value_or(KeyClasses{}); }

  Status prepare(OwnedService& service) const {
    service.set_owners(kCheckOwners);
    return !options_.held || service.hold(held()) ? Status() : Error{"hold() fails"};
  }

  std::vector<std::uint32_t> shuffled_classes() {
    std::vector<std::uint32_t> classes;
    for (std::uint32_t c = 0; c < original_->key_classes(); ++c) {
      if (held().has(c)) classes.push_back(c);
    }
    std::shuffle(classes.begin(), classes.end(), random_);
    return classes;
  }

  /// Half of the classes get a new image meanwhile, each at a moment of its own.
  Status execute(Recorder& recorder, const std::vector<std::string>& bodies, std::size_t begin,
                 std::size_t end) {
    const std::vector<std::uint32_t> classes = shuffled_classes();
    std::size_t images = 0;
    for (std::size_t i = begin; i < end; ++i) {
      const Command command{nullptr, std::as_bytes(std::span{bodies[i]})};
      Answer answer;
      if (Status executed = recorder.execute(i + 1, command, answer); !executed) return executed;
      const auto follow = [&](Replies& replies) { rebuilt_->execute({&command, 1}, replies); };
      if (rebuilt_ != nullptr && call_(follow) != answer) {
        return Error{"command " + std::to_string(i + 1) +
                     " is answered differently by a service whose classes were loaded. Everything "
                     "that answers depend on must be in the segments or in the extra bytes"};
      }
      const std::size_t due = (classes.size() + 1) / 2 * (i + 1 - begin) / (end - begin);
      for (; images < due; ++images) recorder.take_image(classes[images]);
    }
    return {};
  }

  Status rebuild(const Recorder& recorder) {
    rebuilt_ = make_();
    OwnedService& service = *rebuilt_->owned();
    service.segments().clear();
    Status status = with_context("an empty service is refused: ", service.on_segments_installed());
    if (status) status = prepare(service);
    if (!status) return status;
    Rebuilder rebuilder(service, options_.version);
    for (const std::uint32_t c : shuffled_classes()) {
      status = rebuild_class(rebuilder, c, recorder.stored(c));
      if (!status) return with_context("key class " + std::to_string(c) + ": ", status);
    }
    return compare_services(service);
  }

  Status rebuild_class(Rebuilder& rebuilder, std::uint32_t key_class, const StoredClass& stored) {
    OwnedService& service = *rebuilt_->owned();
    const auto owner = static_cast<std::uint32_t>(random_() % kCheckOwners);
    const ClassState empty(service, key_class);
    // The first load checks the image alone, and that the class can be emptied again.
    Status status = rebuilder.load(owner, key_class, {stored.state, stored.segments, {}});
    if (!status) return status;
    status = stored.state.compare({service, key_class});
    if (!status) return with_context("load_class() does not restore the image: ", status);
    status = rebuilder.unload(owner, key_class);
    if (status) status = empty.compare({service, key_class});
    if (!status) return with_context("load_class() without data does not empty it: ", status);
    status = rebuilder.load(owner, key_class, stored);
    if (!status) return status;
    return with_context(
        "its tail does not repeat its changes (is an effect missing, or does a write depend on "
        "another class?): ",
        ClassState(*original_->owned(), key_class).compare({service, key_class}));
  }

  Status compare_services(OwnedService& service) const {
    std::vector<ContentHash> hashes(service.key_classes());
    service.hashes(hashes);
    std::vector<ContentHash> original_hashes(hashes.size());
    original_->hashes(original_hashes);
    std::uint64_t weight = 0;
    for (std::uint32_t c = 0; c < hashes.size(); ++c) {
      const ClassState state(service, c);
      const std::string name = "key class " + std::to_string(c);
      if (held().has(c) && !state.compare({*original_->owned(), c})) {
        return Error{name + " changes while other classes are loaded"};
      }
      // A class that is not held is not stored, and its hash may cover state of the held ones.
      if (held().has(c) && state.summary.hash != hashes[c]) {
        return Error{name + ": summarize() and hashes() differ"};
      }
      if (hashes[c] != original_hashes[c]) return Error{name + ": hashes() differs after loading"};
      weight += counted_weight(state.summary, {consensus::kNewestLevel});
    }
    if (!hashes_agree(service)) return Error{"hashes() of the loaded classes cannot be recomputed"};
    const std::uint64_t room = empty_room_ - std::min(weight, empty_room_);
    if (service.room() == room && original_->owned()->room() == room) return {};
    return Error{"room() is " + std::to_string(original_->owned()->room()) +
                 " in the original and " + std::to_string(service.room()) +
                 " after loading, but the weights of the classes leave " + std::to_string(room)};
  }

  const std::function<std::unique_ptr<Service>()>& make_;
  const StorageCheckOptions options_;
  std::mt19937_64 random_;
  std::unique_ptr<Service> original_;
  std::unique_ptr<Service> rebuilt_;  // at the latest load; it has executed all commands since
  std::uint64_t empty_room_ = 0;
  Caller call_;
};

}  // namespace

std::string storage_fault(const std::function<std::unique_ptr<Service>()>& make,
                          const std::vector<std::string>& bodies,
                          const StorageCheckOptions& options) {
  const Status status = StorageCheck(make, options).run(bodies);
  return status.ok() ? "" : status.error().message;
}

}  // namespace annulus::statemachine
