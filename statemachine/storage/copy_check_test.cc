// State that copies of a service lack is found in its author's test, and each fault told by how to
// mend it.
#include "statemachine/copy_check.h"

#include <gtest/gtest.h>

#include <chrono>
#include <map>
#include <string>
#include <unordered_map>

#include "statemachine/service_harness.h"
#include "tests/support/tally_service.h"

namespace annulus::statemachine {
namespace {

using Fault = TallyService::Fault;

std::string tally(Fault fault) {
  return copy_fault([fault] { return std::make_unique<TallyService>(fault); },
                    std::vector<std::string>(20, "once more"));
}

void expect_told(const std::string& told, std::initializer_list<const char*> parts) {
  for (const char* part : parts) {
    EXPECT_NE(told.find(part), std::string::npos) << "'" << told << "' lacks '" << part << "'";
  }
}

TEST(CopyCheck, FindsWhatIsNotInSegments) {
  EXPECT_EQ(tally(Fault::kNone), "");
  expect_told(tally(Fault::kBeside), {"service 'tally' would lose state", "has another hash",
                                      "must be stored in its segments, within their used_bytes"});
  expect_told(tally(Fault::kUnhashed),
              {"command 4: ", "the copy answers", "must be stored in its"});
  expect_told(tally(Fault::kNoUsedBytes), {"its segments are empty", "used_bytes in each header"});
}

/// Counts by name; "?" and a name only asks.
template <typename Counts>
class Counters : public StateMachine {
 public:
  Reply execute(std::string_view name) override {
    if (reads_only(name)) return std::to_string(counts_[std::string(name.substr(1))]);
    last_ = name;
    return std::to_string(++counts_[std::string(name)]);
  }
  bool reads_only(std::string_view name) const override { return name.starts_with('?'); }
  void save(StateWriter& out) const override {
    for (const auto& [name, count] : counts_) out.put(name, count);
  }
  void load(StateReader& in) override {
    while (in.more()) {
      const auto name = in.get<std::string>();
      counts_[name] = in.get<int>();
    }
  }

 protected:
  Counts counts_;
  std::string last_;
};
using Ordered = Counters<std::map<std::string, int>>;
using Unordered = Counters<std::unordered_map<std::string, int>>;

class Forgetful final : public Ordered {
  Reply execute(std::string_view name) override {
    const std::string before = last_;
    return before + Ordered::execute(name).bytes;
  }
};

TEST(CopyCheck, FindsWhatIsNotSaved) {
  std::vector<std::string> commands;
  for (int i = 0; i < 40; ++i) commands.push_back("name" + std::to_string(i % 20));
  EXPECT_EQ(copy_fault<Ordered>(commands), "");
  expect_told(copy_fault<Unordered>(commands), {"has another hash", "save() must write everything",
                                                "an unordered container does not have one"});
  expect_told(copy_fault<Forgetful>(commands), {"the copy answers '1' (ok), not 'name5", "save()"});
  expect_told(copy_fault<Ordered>({"a", "?a", "?b"}), {"command 3 changes the state"});
}

class Punctual final : public Ordered {
  Reply execute(std::string_view name) override {
    if (name != "tell" && name != "store") return Ordered::execute(name);
    const auto before = std::chrono::steady_clock::now();
    auto now = before;
    while (now == before) now = std::chrono::steady_clock::now();
    const std::string time = std::to_string(now.time_since_epoch().count());
    return name == "tell" ? Reply(time) : Ordered::execute(time);
  }
};

TEST(CopyCheck, BlamesAClockAndNotSave) {
  const std::string told = copy_fault<Punctual>({"a", "b", "tell", "tell"});
  expect_told(told, {"command 3: ", "Punctual' is not deterministic", "'tell' is answered with"});
  EXPECT_EQ(told.find("save()"), std::string::npos);
  expect_told(copy_fault<Punctual>({"a", "store", "b"}),
              {"command 2: ", "'store' leaves different states", "clock"});
}

}  // namespace
}  // namespace annulus::statemachine
