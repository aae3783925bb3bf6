#include "node/assembly/guards/guarded_service.h"

#include <algorithm>
#include <cstdio>
#include <limits>
#include <utility>

#include "dataplane/quoting.h"
#include "node/assembly/guards/call_guard.h"
#include "statemachine/class_storage.h"
#include "statemachine/copy_check.h"
#include "statemachine/owned_service.h"

namespace annulus::tools {
namespace {

using statemachine::Command;
using statemachine::CommandStatus;
using statemachine::Replies;
using statemachine::Service;

/// Looks at the first copy of a service's state, unless that would take long.
class FirstCopy {
 public:
  FirstCopy(Service& service, MakeService make)
      : service_(service), make_(std::move(make)), check_(service) {}

  /// Until the copy: whether there should be anything in it.
  void on_executed(std::span<const Command> commands, const Replies& replies) {
    if (!make_ || wrote_) return;
    const auto entries = replies.entries().last(commands.size());
    for (std::size_t i = 0; i < commands.size(); ++i) {
      if (entries[i].status != CommandStatus::kOk) continue;
      statemachine::Footprint footprint;
      service_.footprint(commands[i].body, footprint);
      for (const auto& access : footprint.accesses()) wrote_ = wrote_ || access.write;
    }
  }
  Status look() {
    const MakeService make = std::exchange(make_, {});
    const statemachine::SegmentStore& segments = service_.segments();
    if (make && std::uint64_t{segments.count()} * segments.segment_bytes() <= kBytesMax) {
      found_ = check_.copy_segments(*make());
      if (found_.ok() && wrote_ && check_.bytes() == 0) {
        std::fprintf(stderr,
                     "warning: service '%s' has executed writes, but its segments are empty. Data "
                     "outside the segments, or beyond their used_bytes, is not part of any "
                     "checkpoint or state transfer, and is lost when this process ends\n",
                     service_.name());
      }
    }
    return found_;
  }

 private:
  static constexpr std::uint64_t kBytesMax = 64u << 20;

  Service& service_;
  MakeService make_;  // until then
  statemachine::CopyCheck check_;
  bool wrote_ = false;
  Status found_;
};

/// Where the service throws instead of describing a command, that command may touch everything.
template <typename Base>
class Guarded : public Base {
 public:
  Guarded(std::unique_ptr<Service> service, const std::string& name, std::vector<std::string> skip,
          MakeService make, const statemachine::ServiceVersions& versions, bool is_built_in)
      : versions_(versions),
        service_(std::move(service)),
        guard_(*service_, name, std::move(skip), is_built_in),
        first_copy_(*service_, std::move(make)) {}

  const char* name() const override { return service_->name(); }
  void footprint(std::span<const std::byte> body, statemachine::Footprint& into) const override {
    if (guard_.describe("footprint()", [&] { service_->footprint(body, into); })) return;
    into.add({0, std::numeric_limits<std::uint64_t>::max(), true});
  }
  void execute(std::span<const Command> commands, Replies& replies) override {
    guard_.run(commands, replies, [this](std::span<const Command> some, Replies& answers) {
      service_->execute(some, answers);
      first_copy_.on_executed(some, answers);
    });
  }
  statemachine::MemoryLimit* memory_limit() override { return service_->memory_limit(); }
  statemachine::SegmentStore& segments() override { return service_->segments(); }
  Status on_segment_installed(statemachine::SegmentId id) override {
    return service_->on_segment_installed(id);
  }
  Status on_segments_installed() override { return service_->on_segments_installed(); }
  bool prepare_segments(std::uint64_t bytes) override { return service_->prepare_segments(bytes); }
  Status before_segments_copied() override {
    const Status ready = service_->before_segments_copied();
    return ready.ok() ? first_copy_.look() : ready;
  }
  void after_segments_copied() override { service_->after_segments_copied(); }
  std::uint32_t key_classes() const override { return service_->key_classes(); }
  void hashes(std::span<statemachine::ContentHash> per_class) const override {
    service_->hashes(per_class);
  }
  void recompute_hashes(std::span<statemachine::ContentHash> per_class) const override {
    service_->recompute_hashes(per_class);
  }
  std::optional<statemachine::ContentHash> recompute_hash(std::uint32_t key_class) const override {
    return service_->recompute_hash(key_class);
  }
  Service::HashStep recompute_hash_step(std::uint32_t key_class, std::int64_t& budget) override {
    return service_->recompute_hash_step(key_class, budget);
  }
  statemachine::ServiceVersions supported_service_versions() const override {
    return versions_ == statemachine::ServiceVersions{} ? service_->supported_service_versions()
                                                        : versions_;
  }

 protected:
  const statemachine::ServiceVersions versions_;
  const std::unique_ptr<Service> service_;
  mutable CallGuard guard_;
  FirstCopy first_copy_;
};

/// Has no state of its own, so any number of threads may call it.
class GuardedStorage final : public statemachine::ClassStorage {
 public:
  GuardedStorage(statemachine::OwnedService& service, CallGuard& guard)
      : service_(service), guard_(guard) {}

  statemachine::ClassSummary summarize(std::uint32_t key_class,
                                       std::vector<std::byte>* extra) const override {
    return RunningCall(guard_.name(), "summarize()", key_class).make([&] {
      return service_.class_storage()->summarize(key_class, extra);
    });
  }
  Status load_class(std::uint32_t owner, std::uint32_t key_class,
                    std::span<const statemachine::SegmentId> segments,
                    std::span<const std::byte> extra) override {
    return RunningCall(guard_.name(), "load_class()", key_class).make([&] {
      return service_.class_storage()->load_class(owner, key_class, segments, extra);
    });
  }
  /// A command that the guard has refused has changed nothing, and may crash the service here too.
  void record_effects(std::uint32_t owner, const Command& command, CommandStatus status,
                      const statemachine::KeyClasses& classes,
                      statemachine::EffectSink& effects) override {
    if (guard_.was_refused(command, status)) return;
    RunningCall(guard_.name(), command).make([&] {
      service_.class_storage()->record_effects(owner, command, status, classes, effects);
    });
  }
  bool apply_effect(std::uint32_t owner, std::uint32_t key_class,
                    std::span<const std::byte> effect) override {
    return RunningCall(guard_.name(), "apply_effect()", key_class).make([&] {
      return service_.class_storage()->apply_effect(owner, key_class, effect);
    });
  }
  bool free_some(std::uint32_t key_class) override {
    return RunningCall(guard_.name(), "free_some()", key_class).make([&] {
      return service_.class_storage()->free_some(key_class);
    });
  }
  statemachine::LoadSupport* load_support() override {
    return service_.class_storage()->load_support();
  }
  statemachine::IndexWeight* index_weight() override {
    return service_.class_storage()->index_weight();
  }

 private:
  statemachine::OwnedService& service_;
  CallGuard& guard_;
};

class GuardedOwned final : public Guarded<statemachine::OwnedService> {
 public:
  using Guarded::Guarded;
  void route(std::span<const Command> commands,
             std::span<statemachine::Route> routes) const override {
    if (guard_.describe("route()", [&] { service_->owned()->route(commands, routes); })) return;
    if (commands.size() == 1) {
      routes[0] = {0, last_class_, std::numeric_limits<std::uint32_t>::max()};
      return;
    }
    for (std::size_t i = 0; i < commands.size(); ++i)
      route(commands.subspan(i, 1), routes.subspan(i, 1));
  }
  bool list_classes(const Command& command, std::vector<std::uint32_t>& classes) const override {
    bool is_listed = false;
    guard_.describe("list_classes()",
                    [&] { is_listed = service_->owned()->list_classes(command, classes); });
    return is_listed;
  }
  void set_owners(std::uint32_t owners) override { service_->owned()->set_owners(owners); }
  void execute_owned(std::uint32_t owner, std::span<const Command> commands,
                     Replies& replies) override {
    guard_.run(commands, replies, [&](std::span<const Command> some, Replies& answers) {
      service_->owned()->execute_owned(owner, some, answers);
    });
  }
  std::optional<statemachine::RouteGuess> guess_route(
      const Command& command, std::vector<std::uint32_t>& classes) const override {
    std::optional<statemachine::RouteGuess> guess;
    guard_.describe("guess_route()",
                    [&] { guess = service_->owned()->guess_route(command, classes); });
    return guess;
  }
  bool execute_guessed(std::uint32_t owner, const Command& command,
                       std::span<const statemachine::KeyClasses> classes,
                       Replies& replies) override {
    bool has_stayed = true;
    guard_.run({&command, 1}, replies, [&](std::span<const Command> some, Replies& answers) {
      has_stayed = service_->owned()->execute_guessed(owner, some[0], classes, answers);
    });
    return has_stayed;
  }
  std::string name_of_command(std::span<const std::byte> body) const override {
    std::string text;
    guard_.describe("name_of_command()",
                    [&] { text = log_text(service_->owned()->name_of_command(body)); });
    return text;
  }
  bool divides(const Command& command) const override {
    bool is_divided = false;
    guard_.describe("divides()", [&] { is_divided = service_->owned()->divides(command); });
    return is_divided;
  }
  void execute_part(std::uint32_t owner, const Command& command,
                    const statemachine::KeyClasses& classes, Replies& replies) override {
    guard_.run({&command, 1}, replies, [&](std::span<const Command> some, Replies& answers) {
      service_->owned()->execute_part(owner, some[0], classes, answers);
    });
  }
  void merge(const Command& command, std::span<const statemachine::PartAnswer> parts,
             Replies& replies) const override {
    guard_.merge(command, parts, replies);
  }
  bool has_limited_answer(const Command& command) const override {
    bool is_limited = false;
    guard_.describe("has_limited_answer()",
                    [&] { is_limited = service_->owned()->has_limited_answer(command); });
    return is_limited;
  }
  bool ends_answer(const Command& command, const statemachine::PartAnswer& part) const override {
    if (part.status == CommandStatus::kFailed) return false;
    bool is_last = false;
    guard_.describe("ends_answer()",
                    [&] { is_last = service_->owned()->ends_answer(command, part); });
    return is_last;
  }
  bool make_inverse(std::uint32_t owner, const Command& command,
                    std::vector<std::byte>& inverse) override {
    return guard_.make_inverse(owner, command, inverse);
  }
  bool make_costly_inverse(std::uint32_t owner, const Command& command,
                           statemachine::InverseCost cost,
                           std::vector<std::byte>& inverse) override {
    return service_->owned()->make_costly_inverse(owner, command, cost, inverse);
  }
  void apply_inverse(std::uint32_t owner, std::span<const std::byte> inverse) override {
    service_->owned()->apply_inverse(owner, inverse);
  }
  void release_inverse(std::uint32_t owner, std::span<const std::byte> inverse) override {
    service_->owned()->release_inverse(owner, inverse);
  }
  void use_hash_tags() override { service_->owned()->use_hash_tags(); }
  statemachine::TaggedService* tagged() override { return service_->owned()->tagged(); }
  bool hold(const statemachine::KeyClasses& classes) override {
    return service_->owned()->hold(classes);
  }
  bool prepare_split(const statemachine::KeyClasses& kept) override {
    return service_->owned()->prepare_split(kept);
  }
  statemachine::CombinationObserver* combination_observer() override {
    return service_->owned()->combination_observer();
  }
  statemachine::KeyClasses needs(const Command& command) const override {
    statemachine::KeyClasses needed{0, last_class_};
    guard_.describe("needs()", [&] { needed = service_->owned()->needs(command); });
    return needed;
  }
  bool spreads(const Command& command) const override {
    bool is_spread = false;
    guard_.describe("spreads()", [&] { is_spread = service_->owned()->spreads(command); });
    return is_spread;
  }
  bool takes_constant_time(const Command& command) const override {
    bool is_constant = false;
    guard_.describe("takes_constant_time()",
                    [&] { is_constant = service_->owned()->takes_constant_time(command); });
    return is_constant;
  }
  statemachine::CommandBound bound_of(const Command& command) const override {
    std::optional<statemachine::CommandBound> bound;
    guard_.describe("bound_of()", [&] { bound = service_->owned()->bound_of(command); });
    return bound ? *bound : OwnedService::bound_of(command);
  }
  const statemachine::EntityCounters* entity_counters() const override {
    return service_->owned()->entity_counters();
  }
  std::uint32_t growth_allowance() const override { return service_->owned()->growth_allowance(); }
  std::uint64_t room() const override { return service_->owned()->room(); }
  std::uint64_t unfreed_bytes() const override { return service_->owned()->unfreed_bytes(); }
  statemachine::OnDemandState* on_demand() override { return service_->owned()->on_demand(); }
  const statemachine::OutputReceiver* output_receiver() const override {
    return service_->owned()->output_receiver();
  }
  statemachine::ClassStorage* class_storage() override {
    return service_->owned()->class_storage() == nullptr ? nullptr : &storage_;
  }

 private:
  const std::uint32_t last_class_ = std::max(service_->key_classes(), 1U) - 1;
  GuardedStorage storage_{*service_->owned(), guard_};
};

}  // namespace

std::unique_ptr<Service> guard_service(std::unique_ptr<Service> service, const std::string& name,
                                       std::vector<std::string> skip, MakeService make,
                                       const statemachine::ServiceVersions& versions,
                                       bool is_built_in) {
  if (service->owned() != nullptr) {
    return std::make_unique<GuardedOwned>(std::move(service), name, std::move(skip),
                                          std::move(make), versions, is_built_in);
  }
  return std::make_unique<Guarded<Service>>(std::move(service), name, std::move(skip),
                                            std::move(make), versions, is_built_in);
}

}  // namespace annulus::tools
