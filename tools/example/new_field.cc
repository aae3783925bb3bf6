// Adds a field to a StateMachine, and checks that the new program can run beside the old one.
#include <annulus/testing.h>

#include <cstdint>
#include <cstdio>
#include <string>

class OldVisits final : public annulus::StateMachine {
  Reply execute(std::string_view /*visitor*/) override { return std::to_string(++visits_); }
  void save(annulus::StateWriter& out) const override { out.put(visits_); }
  void load(annulus::StateReader& in) override { in.get(visits_); }

  std::uint64_t visits_ = 0;
};

class Visits final : public annulus::StateMachine {
  Reply execute(std::string_view visitor) override {
    version_ = service_version();  // Only a write may do this, because it changes the state.
    if (version_ >= 2) last_visitor_ = visitor;
    return std::to_string(++visits_);
  }
  void save(annulus::StateWriter& out) const override {
    out.put(visits_);
    if (version_ >= 2) out.put(version_, last_visitor_);
  }
  void load(annulus::StateReader& in) override {
    in.get(visits_);
    if (in.more()) in.get(version_, last_visitor_);
  }

  std::uint64_t visits_ = 0;
  std::uint16_t version_ = 1;
  std::string last_visitor_;  // This field is new in version 2.
};

annulus::ContentHash hash_after_visit(const annulus::ServiceMaker& maker, std::uint16_t version) {
  const auto service = maker.make({.id = 1, .memory_bytes = 1U << 20U});
  annulus::ServiceHarness harness;
  harness.set_version(version);
  harness.run(*service, "Ada");
  annulus::ContentHash hash;
  service->hashes({&hash, 1});
  return hash;
}

int main() {
  annulus::ServiceMaker visits = annulus::state_machine<Visits>("visits");
  visits.versions = {.oldest = 1, .newest = 2};

  const auto old_hash = hash_after_visit(annulus::state_machine<OldVisits>("visits"), 1);
  if (hash_after_visit(visits, 1) != old_hash || hash_after_visit(visits, 2) == old_hash) {
    std::puts("the new field must be saved from version 2 on, and not before");
    return 1;
  }
  const auto visitor = [](annulus::SimulatedUser& user) { return user.pick({"Ada", "Bob"}); };
  return annulus::simulate(visits, {.generate = visitor, .runs = 1}).ok() ? 0 : 1;
}
