#include "statemachine/storage_check.h"

#include <gtest/gtest.h>

#include <array>
#include <cstring>
#include <random>

#include "statemachine/class_storage.h"

namespace annulus::statemachine {
namespace {

enum class Flaw : std::uint8_t {
  kNone,
  kUnannouncedChange,
  kLateAnnouncement,
  kUnannouncedInverse,
  kWritingRead,
  kChangeOutsideRoute,
  kChangeDespiteNoSpace,
  kMissingEffect,
  kEffectOutsidePart,
  kDependsOnOtherClass,
  kExtraNotLoaded,
  kStateNotSaved,
  kRoomNotCharged,
};

/// Each class is a jar of coins. The coins are in a segment, and the number of deposits is outside.
/// A command has two bytes, an operation and a class: 'd' deposits a coin, 'r' reads, and 'h'
/// halves the coins of all classes.
class Jars final : public OwnedService, public ClassStorage {
 public:
  static constexpr std::uint32_t kJars = 8;
  explicit Jars(Flaw flaw) : flaw_(flaw) {}

  const char* name() const override { return "jars"; }
  std::uint32_t key_classes() const override { return kJars; }
  SegmentStore& segments() override { return segments_; }
  Status on_segments_installed() override { return {}; }
  void set_owners(std::uint32_t) override {}
  std::uint64_t room() const override { return static_cast<std::uint64_t>(room_); }
  ClassStorage* class_storage() override { return this; }
  void hashes(std::span<ContentHash> per_class) const override { recompute_hashes(per_class); }
  void recompute_hashes(std::span<ContentHash> per_class) const override {
    for (std::uint32_t c = 0; c < kJars; ++c) per_class[c] = summarize(c, nullptr).hash;
  }
  void footprint(std::span<const std::byte> body, Footprint& footprint) const override {
    const KeyClasses classes = classes_of({nullptr, body});
    footprint.add({classes.first, classes.last, body[0] != std::byte{'r'}});
  }
  void route(std::span<const Command> commands, std::span<Route> routes) const override {
    const KeyClasses classes = classes_of(commands[0]);
    routes[0] = {classes.first, classes.last, is(commands[0], 'd') ? 1u : 0u};
  }

  void execute(std::span<const Command> commands, Replies& replies) override {
    if (!is(commands[0], 'd') || room_ > 0) return execute_owned(0, commands, replies);
    if (flaw_ == Flaw::kChangeDespiteNoSpace) set(classes_of(commands[0]).first, 0);
    replies.done(CommandStatus::kNoSpace);
  }
  void execute_owned(std::uint32_t, std::span<const Command> commands, Replies& replies) override {
    if (is(commands[0], 'h')) return execute_part(0, commands[0], {0, kJars - 1}, replies);
    const std::uint32_t c = classes_of(commands[0]).first;
    std::uint8_t answer = jars_[c].deposits;
    if (is(commands[0], 'd')) {
      set(c, coins(c) + 1, flaw_ != Flaw::kUnannouncedChange);
      ++jars_[c].deposits;
      answer = coins(flaw_ == Flaw::kDependsOnOtherClass ? c ^ 1 : c);
      if (flaw_ == Flaw::kChangeOutsideRoute) set(c ^ 1, coins(c ^ 1));
    } else if (flaw_ == Flaw::kWritingRead) {
      set(c, coins(c));
    }
    replies.reserve(1)[0] = std::byte{answer};
    replies.done(CommandStatus::kOk, 1);
  }
  bool divides(const Command& command) const override { return is(command, 'h'); }
  void execute_part(std::uint32_t, const Command&, const KeyClasses& classes,
                    Replies& replies) override {
    for (std::uint32_t c = classes.first; c <= classes.last; ++c) set(c, coins(c) / 2);
    replies.done(CommandStatus::kOk);
  }
  void merge(const Command&, std::span<const PartAnswer>, Replies& replies) const override {
    replies.done(CommandStatus::kOk);
  }
  bool make_inverse(std::uint32_t, const Command& command, std::vector<std::byte>& to) override {
    if (is(command, 'd')) to.push_back(command.body[1]);
    return is(command, 'd');
  }
  void apply_inverse(std::uint32_t, std::span<const std::byte> inverse) override {
    const auto c = static_cast<std::uint32_t>(inverse[0]);
    set(c, coins(c) - 1, flaw_ != Flaw::kUnannouncedInverse);
    --jars_[c].deposits;
  }

  ClassSummary summarize(std::uint32_t c, std::vector<std::byte>* extra) const override {
    if (extra != nullptr && flaw_ != Flaw::kStateNotSaved) {
      extra->push_back(std::byte{jars_[c].deposits});
    }
    return {coins(c), {coins(c)}};
  }
  Status load_class(std::uint32_t, std::uint32_t c, std::span<const SegmentId> segments,
                    std::span<const std::byte> extra) override {
    if (flaw_ != Flaw::kRoomNotCharged) room_ += jars_[c].charged;
    jars_[c] = {};
    if (!segments.empty()) jars_[c].segment = segments[0];
    if (!extra.empty() && flaw_ != Flaw::kExtraNotLoaded) {
      jars_[c].deposits = static_cast<std::uint8_t>(extra[0]);
    }
    jars_[c].charged = coins(c);
    if (flaw_ != Flaw::kRoomNotCharged) room_ -= coins(c);
    return {};
  }
  void record_effects(std::uint32_t, const Command&, CommandStatus, const KeyClasses& classes,
                      EffectSink& effects) override {
    for (std::uint32_t c = flaw_ == Flaw::kMissingEffect ? kJars / 2 : 0; c < kJars; ++c) {
      if (classes.has(c) || flaw_ == Flaw::kEffectOutsidePart) {
        std::ranges::fill(effects.add(c, 1), std::byte{coins(c)});
      }
    }
  }
  bool apply_effect(std::uint32_t, std::uint32_t c, std::span<const std::byte> effect) override {
    set(c, static_cast<int>(effect[0]));
    return true;
  }

 private:
  struct Jar {
    std::optional<SegmentId> segment;
    std::uint8_t deposits = 0;
    int charged = 0;
  };

  static bool is(const Command& command, char op) { return command.body[0] == std::byte(op); }
  static KeyClasses classes_of(const Command& command) {
    const auto c = static_cast<std::uint32_t>(command.body[1]);
    return is(command, 'h') ? KeyClasses{0, kJars - 1} : KeyClasses{c, c};
  }
  std::uint8_t coins(std::uint32_t c) const {
    if (!jars_[c].segment) return 0;
    return static_cast<std::uint8_t>(segments_.at(*jars_[c].segment)[sizeof(SegmentHeader)]);
  }
  void set(std::uint32_t c, int coins, bool announce = true) {
    Jar& jar = jars_[c];
    if (!jar.segment) jar.segment = segments_.create(c);
    if (announce && flaw_ != Flaw::kLateAnnouncement) segments_.before_change(*jar.segment);
    segments_.header(*jar.segment).used_bytes = sizeof(SegmentHeader) + 1;
    segments_.at(*jar.segment)[sizeof(SegmentHeader)] = static_cast<std::byte>(coins);
    if (announce) segments_.before_change(*jar.segment);
    room_ -= coins - std::exchange(jar.charged, coins);
  }

  const Flaw flaw_;
  SegmentStore segments_{1, 4'096, kJars};
  std::array<Jar, kJars> jars_{};
  int room_ = 60;
};

std::string fault_of_jars(Flaw flaw, std::uint64_t seed) {
  std::mt19937_64 random(seed);
  std::vector<std::string> bodies;
  for (int i = 1; i <= 1'000; ++i) {
    const char op = i % 80 == 0 ? 'h' : random() % 3 == 0 ? 'r' : 'd';
    bodies.push_back({op, static_cast<char>(random() % Jars::kJars)});
  }
  return storage_fault([flaw] { return std::make_unique<Jars>(flaw); }, bodies, {.seed = seed});
}

TEST(StorageCheck, AcceptsACorrectService) {
  for (std::uint64_t seed = 1; seed <= 20; ++seed) EXPECT_EQ(fault_of_jars(Flaw::kNone, seed), "");
}

TEST(StorageCheck, ExplainsEachPlantedFlaw) {
  const std::pair<Flaw, const char*> cases[] = {
      {Flaw::kUnannouncedChange, "without calling SegmentStore::before_change() first"},
      {Flaw::kLateAnnouncement, "without calling SegmentStore::before_change() first"},
      {Flaw::kUnannouncedInverse, "has an inverse that changes byte 64"},
      {Flaw::kWritingRead, "is supposed to only read"},
      {Flaw::kChangeOutsideRoute, "outside its route or part"},
      {Flaw::kChangeDespiteNoSpace, "although it ends with kNoSpace"},
      {Flaw::kEffectOutsidePart, "records an effect for key class"},
      {Flaw::kDependsOnOtherClass, "is answered differently when it is replayed"},
      {Flaw::kExtraNotLoaded, "does not restore the image: its extra bytes differ"},
      {Flaw::kStateNotSaved, "by a service whose classes were loaded"},
      {Flaw::kRoomNotCharged, "after loading, but the weights of the classes leave"},
  };
  for (const auto& [flaw, message] : cases) {
    for (std::uint64_t seed = 1; seed <= 5; ++seed) {
      const std::string fault = fault_of_jars(flaw, seed);
      EXPECT_NE(fault.find(message), std::string::npos) << message << "\nfound: " << fault;
    }
  }
}

TEST(StorageCheck, FindsAMissingEffectThatNoAnswerShows) {
  std::vector<std::string> bodies;
  for (char c = 0; c < char{Jars::kJars}; ++c) bodies.push_back({'d', c});
  bodies.push_back({'h', 0});
  const std::string fault = storage_fault(
      [] { return std::make_unique<Jars>(Flaw::kMissingEffect); }, bodies, {.loads = 1});
  EXPECT_NE(fault.find("its tail does not repeat its changes"), std::string::npos) << fault;
}

}  // namespace
}  // namespace annulus::statemachine
