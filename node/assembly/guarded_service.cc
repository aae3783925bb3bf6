#include "node/assembly/guarded_service.h"

#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <exception>
#include <string_view>

#include "dataplane/hash.h"
#include "statemachine/class_storage.h"
#include "statemachine/copy_check.h"
#include "statemachine/owned_service.h"

namespace annulus::tools {
namespace {

using statemachine::Command;
using statemachine::CommandStatus;
using statemachine::Replies;
using statemachine::Service;

constexpr std::string_view kBodyMark = "body:";
constexpr std::size_t kBytesShown = 32;

/// What a thread executes at the moment; read by the handler of the signal that ends it.
struct Run {
  const char* service;
  std::span<const Command> commands;
  const Replies* replies;  // null during a call about a single command that does not execute it
  std::uint32_t answered_before;
  const char* storage_call = nullptr;  // set during a call that concerns a class, not a command
  std::uint32_t key_class = 0;
};
thread_local const Run* running = nullptr;

/// Text without memory of the heap, for signal handlers.
class Text {
 public:
  Text& operator<<(std::string_view text) {
    const std::size_t bytes = std::min(text.size(), sizeof text_ - used_);
    std::memcpy(text_ + used_, text.data(), bytes);
    used_ += bytes;
    return *this;
  }
  Text& number(std::uint64_t value, unsigned base = 10, std::size_t digits = 1) {
    char reversed[20];
    std::size_t count = 0;
    for (; value != 0 || count < digits; value /= base) {
      reversed[count++] = "0123456789abcdef"[value % base];
    }
    while (count > 0) *this << std::string_view(&reversed[--count], 1);
    return *this;
  }
  std::string_view text() const { return {text_, used_}; }

 private:
  char text_[1'024];
  std::size_t used_ = 0;
};

void name_command(Text& text, const Command& command) {
  if (command.header != nullptr) {
    text.number(command.header->session) << ":";
    text.number(command.header->sequence);
  } else {
    (text << kBodyMark).number(dataplane::hash_bytes(command.body), 16, 16);
  }
}

/// Says what the thread was at, if it was executing a command of a service.
void tell(std::string_view what) {
  if (running == nullptr) return;
  const Run& run = *running;
  const std::size_t at = run.replies == nullptr ? 0 : run.replies->count() - run.answered_before;
  Text text;
  text << "\nerror: service '" << run.service << "' ";
  if (run.storage_call != nullptr) {
    text << "ended this process (" << what << ") in " << run.storage_call << " of key class ";
    text.number(run.key_class) << "\n";
  } else if (at < run.commands.size()) {
    const Command& command = run.commands[at];
    text << "ended this process (" << what << ") on command ";
    name_command(text, command);
    (text << ", ").number(command.body.size()) << " bytes:";
    for (const std::byte byte : command.body.first(std::min(kBytesShown, command.body.size()))) {
      (text << " ").number(static_cast<std::uint64_t>(byte), 16, 2);
    }
    text << (command.body.size() > kBytesShown ? " ..." : "")
         << "\n  Every replica that executes it will crash, at every start. To skip the command, "
            "write skip = [\"";
    name_command(text, command);
    text << "\"] in the service's [[services]] table on all nodes, and restart them all. The "
            "command is then refused\n";
  } else {
    text << "ended this process (" << what << ") after it had answered its commands\n";
  }
  (void)!write(STDERR_FILENO, text.text().data(), text.text().size());
}

/// What both kinds of service have in common.
class Guard {
 public:
  Guard(std::string name, std::vector<std::string> skip)
      : name_(std::move(name)), skip_(std::move(skip)) {}

  /// `execute` is called for stretches of commands that are not passed over.
  template <typename Execute>
  void run(std::span<const Command> commands, Replies& replies, Execute execute) const {
    if (skip_.empty()) return watched(commands, replies, execute);
    std::size_t first = 0;
    for (std::size_t i = 0; i < commands.size(); ++i) {
      if (!skipped(commands[i])) continue;
      if (i > first) watched(commands.subspan(first, i - first), replies, execute);
      replies.done(CommandStatus::kRefused);
      first = i + 1;
    }
    if (first < commands.size()) watched(commands.subspan(first), replies, execute);
  }
  bool skipped(const Command& command) const {
    return !skip_.empty() &&
           std::find(skip_.begin(), skip_.end(), command_name(command)) != skip_.end();
  }
  /// Calls the service about a command without executing it, and names the command on a crash.
  template <typename Call>
  void about(const Command& command, Call call) const {
    watched({name_.c_str(), {&command, 1}, nullptr, 0}, call);
  }
  /// Makes a call of the service's ClassStorage, and names it and the class on a crash.
  template <typename Call>
  void about_class(const char* storage_call, std::uint32_t key_class, Call call) const {
    watched({name_.c_str(), {}, nullptr, 0, storage_call, key_class}, call);
  }

 private:
  template <typename Execute>
  void watched(std::span<const Command> commands, Replies& replies, Execute execute) const {
    watched({name_.c_str(), commands, &replies, replies.count()},
            [&] { execute(commands, replies); });
  }
  template <typename Call>
  static void watched(const Run& run, Call call) {
    running = &run;
    try {
      call();
    } catch (const std::exception& thrown) {
      end((Text() << "it threw: " << thrown.what()).text());
    } catch (...) {
      end("it threw");
    }
    running = nullptr;
  }
  [[noreturn]] static void end(std::string_view what) {
    tell(what);
    running = nullptr;
    std::abort();
  }

  const std::string name_;
  const std::vector<std::string> skip_;
};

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

/// Hands everything on but commands.
template <typename Base>
class Guarded : public Base {
 public:
  Guarded(std::unique_ptr<Service> service, Guard guard, MakeService make,
          const statemachine::ServiceVersions& versions)
      : versions_(versions),
        service_(std::move(service)),
        guard_(std::move(guard)),
        first_copy_(*service_, std::move(make)) {}

  const char* name() const override { return service_->name(); }
  void footprint(std::span<const std::byte> body, statemachine::Footprint& into) const override {
    service_->footprint(body, into);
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
  const Guard guard_;
  FirstCopy first_copy_;
};

/// Has no state of its own, so any number of threads may call it.
class GuardedStorage final : public statemachine::ClassStorage {
 public:
  GuardedStorage(statemachine::OwnedService& service, const Guard& guard)
      : service_(service), guard_(guard) {}

  statemachine::ClassSummary summarize(std::uint32_t key_class,
                                       std::vector<std::byte>* extra) const override {
    statemachine::ClassSummary summary;
    guard_.about_class("summarize()", key_class,
                       [&] { summary = service_.class_storage()->summarize(key_class, extra); });
    return summary;
  }
  Status load_class(std::uint32_t owner, std::uint32_t key_class,
                    std::span<const statemachine::SegmentId> segments,
                    std::span<const std::byte> extra) override {
    Status status;
    guard_.about_class("load_class()", key_class, [&] {
      status = service_.class_storage()->load_class(owner, key_class, segments, extra);
    });
    return status;
  }
  /// A command that was skipped has changed nothing, and may crash the service here too.
  void record_effects(std::uint32_t owner, const Command& command, CommandStatus status,
                      const statemachine::KeyClasses& classes,
                      statemachine::EffectSink& effects) override {
    if (guard_.skipped(command)) return;
    guard_.about(command, [&] {
      service_.class_storage()->record_effects(owner, command, status, classes, effects);
    });
  }
  bool apply_effect(std::uint32_t owner, std::uint32_t key_class,
                    std::span<const std::byte> effect) override {
    bool applied = false;
    guard_.about_class("apply_effect()", key_class, [&] {
      applied = service_.class_storage()->apply_effect(owner, key_class, effect);
    });
    return applied;
  }
  bool free_some(std::uint32_t key_class) override {
    bool freed = false;
    guard_.about_class("free_some()", key_class,
                       [&] { freed = service_.class_storage()->free_some(key_class); });
    return freed;
  }

 private:
  statemachine::OwnedService& service_;
  const Guard& guard_;
};

class GuardedOwned final : public Guarded<statemachine::OwnedService> {
 public:
  using Guarded::Guarded;
  void route(std::span<const Command> commands,
             std::span<statemachine::Route> routes) const override {
    service_->owned()->route(commands, routes);
  }
  bool list_classes(const Command& command, std::vector<std::uint32_t>& classes) const override {
    return service_->owned()->list_classes(command, classes);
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
    return service_->owned()->guess_route(command, classes);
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
    return service_->owned()->name_of_command(body);
  }
  bool divides(const Command& command) const override {
    return service_->owned()->divides(command);
  }
  void execute_part(std::uint32_t owner, const Command& command,
                    const statemachine::KeyClasses& classes, Replies& replies) override {
    guard_.run({&command, 1}, replies, [&](std::span<const Command> some, Replies& answers) {
      service_->owned()->execute_part(owner, some[0], classes, answers);
    });
  }
  /// Where it is passed over, no part has an answer to put together.
  void merge(const Command& command, std::span<const statemachine::PartAnswer> parts,
             Replies& replies) const override {
    for (const statemachine::PartAnswer& part : parts) {
      if (part.status != CommandStatus::kOk) return replies.done(part.status);
    }
    service_->owned()->merge(command, parts, replies);
  }
  /// A command that is skipped may crash the service here too, so it waits for its decision.
  bool make_inverse(std::uint32_t owner, const Command& command,
                    std::vector<std::byte>& inverse) override {
    if (guard_.skipped(command)) return false;
    bool made = false;
    guard_.about(command, [&] { made = service_->owned()->make_inverse(owner, command, inverse); });
    return made;
  }
  void apply_inverse(std::uint32_t owner, std::span<const std::byte> inverse) override {
    service_->owned()->apply_inverse(owner, inverse);
  }
  void release_inverse(std::uint32_t owner, std::span<const std::byte> inverse) override {
    service_->owned()->release_inverse(owner, inverse);
  }
  void use_hash_tags() override { service_->owned()->use_hash_tags(); }
  bool hold(const statemachine::KeyClasses& classes) override {
    return service_->owned()->hold(classes);
  }
  statemachine::KeyClasses needs(const Command& command) const override {
    return service_->owned()->needs(command);
  }
  bool spreads(const Command& command) const override {
    return service_->owned()->spreads(command);
  }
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
  GuardedStorage storage_{*service_->owned(), guard_};
};

}  // namespace

void report_running_command(int signal) {
  tell(signal == SIGABRT ? "abort" : signal == SIGFPE ? "arithmetic" : "memory");
}

std::string command_name(const Command& command) {
  Text text;
  name_command(text, command);
  return std::string(text.text());
}

Status check_command_name(const std::string& name) {
  const auto only = [](std::string_view text, const char* characters) {
    return !text.empty() && text.find_first_not_of(characters) == std::string_view::npos;
  };
  const std::size_t colon = name.find(':');
  const std::string_view rest = std::string_view(name).substr(std::min(colon, name.size() - 1) + 1);
  const bool good = name.starts_with(kBodyMark)
                        ? rest.size() == 16 && only(rest, "0123456789abcdef")
                        : colon != std::string::npos && only(name.substr(0, colon), "0123456789") &&
                              only(rest, "0123456789");
  if (good) return {};
  return Error{
      "'" + name +
      "' names no command; copy the id from the replica's crash message, such as \"81:17\""};
}

std::unique_ptr<Service> guard_service(std::unique_ptr<Service> service, const std::string& name,
                                       std::vector<std::string> skip, MakeService make,
                                       const statemachine::ServiceVersions& versions) {
  Guard guard(name, std::move(skip));
  if (service->owned() != nullptr) {
    return std::make_unique<GuardedOwned>(std::move(service), std::move(guard), std::move(make),
                                          versions);
  }
  return std::make_unique<Guarded<Service>>(std::move(service), std::move(guard), std::move(make),
                                            versions);
}

}  // namespace annulus::tools
