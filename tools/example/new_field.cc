// Adds a field to a StateMachine, and checks that the new program can run beside the old one.
// It also adds a field to a struct in the map of an EntityService.
#include <annulus/testing.h>

#include <cstdint>
#include <cstdio>
#include <optional>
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

struct Page {
  std::uint64_t visits = 0;
  std::optional<std::string> last_visitor;  // Only version 2 and later set this field.

  void save(annulus::StateWriter& out) const {
    out.put(visits);
    if (last_visitor) out.put(*last_visitor);
  }
  void load(annulus::StateReader& in) {
    in.get(visits);
    if (in.more()) last_visitor = in.get<std::string>();
  }
};

/// "PAGE VISITOR" returns the number of visits and the previous visitor.
class Pages final : public annulus::EntityService {
  Target target(std::string_view command) const override {
    return Target::write(annulus::unquote_arguments(command).at(0));
  }
  Reply execute(Context& context, std::string_view command) const override {
    auto stored = context.map<int, Page>("page");
    Page page = stored.find(0).value_or(Page{});
    std::string reply = std::to_string(++page.visits) + " " + page.last_visitor.value_or("unknown");
    if (context.version() >= 2) page.last_visitor = annulus::unquote_arguments(command).at(1);
    stored.put(0, page);
    return reply;
  }
};

bool page_gains_its_field() {
  annulus::ServiceMaker pages = annulus::entity_service<Pages>("pages", {.oldest = 1, .newest = 2});
  pages.quotes_arguments = true;
  annulus::EntityHarness harness(pages);
  const std::string visit = annulus::quote_arguments({"my page", "Ada King"});
  harness.set_version(1);
  harness.run(visit);
  harness.set_version(2);
  if (harness.run(visit).bytes != "2 unknown") return false;
  return harness.run(visit).bytes == "3 Ada King";
}

int main() {
  if (!page_gains_its_field()) return 1;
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
