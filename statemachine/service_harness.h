// For tests of services: executes commands, and finds state that copies lack, and footprints that
// miss a key.
#pragma once

#include <algorithm>
#include <concepts>
#include <cstdint>
#include <exception>
#include <functional>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "consensus/versions.h"
#include "statemachine/copy_check.h"
#include "statemachine/owned_service.h"
#include "statemachine/state_machine.h"

namespace annulus::statemachine {

/// One executed command's answer.
struct Answer {
  CommandStatus status{};
  std::string bytes;
  bool operator==(const Answer&) const = default;
};

/// Executes bodies on a service, one by one or as a run.
class ServiceHarness {
 public:
  explicit ServiceHarness(std::uint32_t reply_bytes_max = 64 * 1024)
      : reply_bytes_max_(reply_bytes_max) {}

  /// Later commands are executed under this version of the service; see Replies::version().
  void set_version(std::uint16_t version) { version_ = version; }
  /// Later commands are executed at this feature level instead of the newest one.
  void set_feature_level(std::uint16_t level) { feature_level_ = level; }

  Answer run(Service& service, const std::string& body) { return run_all(service, {body})[0]; }

  std::vector<Answer> run_all(Service& service, const std::vector<std::string>& bodies) {
    return run_by(bodies, [&service](std::span<const Command> commands, Replies& replies) {
      service.execute(commands, replies);
    });
  }
  std::vector<Answer> run_owned(OwnedService& service, std::uint32_t owner,
                                const std::vector<std::string>& bodies) {
    return run_by(bodies, [&service, owner](std::span<const Command> commands, Replies& replies) {
      service.execute_owned(owner, commands, replies);
    });
  }

 private:
  template <typename Execute>
  std::vector<Answer> run_by(const std::vector<std::string>& bodies, Execute&& execute) {
    const std::size_t memory_bytes = bodies.size() * padded(reply_bytes_max_);
    if (memory_bytes > memory_bytes_) {
      memory_.reset(new std::byte[memory_bytes]);
      memory_bytes_ = memory_bytes;
    }
    std::vector<Replies::Entry> entries(bodies.size());
    Replies replies({memory_.get(), memory_bytes_}, entries, reply_bytes_max_);
    replies.set_versions(feature_level_, version_);
    std::vector<CommandHeader> headers(bodies.size());
    std::vector<Command> commands(bodies.size());
    for (std::size_t i = 0; i < bodies.size(); ++i) {
      headers[i].bytes = static_cast<std::uint32_t>(bodies[i].size());
      commands[i] = {&headers[i], std::as_bytes(std::span{bodies[i]})};
    }
    execute(commands, replies);
    // Programs may include this header after annulus/service.h, which leaves CHECK undefined.
    if (replies.count() != bodies.size()) {
      check_failed("replies.count() == bodies.size()", __FILE__, __LINE__);
    }
    std::vector<Answer> answers;
    for (const Replies::Entry& entry : replies.entries()) {
      const std::span<const std::byte> bytes = replies.bytes(entry);
      answers.push_back(
          {entry.status, {reinterpret_cast<const char*>(bytes.data()), bytes.size()}});
    }
    return answers;
  }

  std::uint32_t reply_bytes_max_;
  std::unique_ptr<std::byte[]> memory_;
  std::size_t memory_bytes_ = 0;
  std::uint16_t feature_level_ = consensus::kNewestLevel;
  std::uint16_t version_ = 1;
};

/// Whether a service's incremental hashes equal those recomputed from its segments.
inline bool hashes_agree(const Service& service) {
  std::vector<ContentHash> kept(service.key_classes());
  std::vector<ContentHash> recomputed(service.key_classes());
  service.hashes(kept);
  service.recompute_hashes(recomputed);
  return kept == recomputed;
}

/// A copy of a service's state, which then executes what the original does.
class Copy {
 public:
  Copy(Service& original, std::unique_ptr<Service> copy)
      : check_(original), copy_(std::move(copy)), made_(check_.copy(*copy_)) {}
  const Status& made() const { return made_; }
  /// Fails if it answers `body` otherwise.
  Status follow(ServiceHarness& harness, const std::string& body, const Answer& answer) {
#if defined(__cpp_exceptions)
    try {
      return compare(harness.run(*copy_, body), answer);
    } catch (const std::exception& thrown) {
      return check_.fault(std::string("the copy throws: ") + thrown.what());
    }
#else
    return compare(harness.run(*copy_, body), answer);
#endif
  }

 private:
  Status compare(const Answer& other, const Answer& answer) const {
    if (other == answer) return {};
    return check_.fault("the copy answers '" + other.bytes + "' (" + to_string(other.status) +
                        "), not '" + answer.bytes + "' (" + to_string(answer.status) + ")");
  }

  CopyCheck check_;
  std::unique_ptr<Service> copy_;
  Status made_;
};

/// Executes `body` on `twin`, which has executed all that `original` did before it gave `answer`.
/// Returns how the two differ then, or "".
inline std::string twin_fault(const Service& original, Service& twin, ServiceHarness& harness,
                              const std::string& body, const Answer& answer) {
  const auto quote = [](const Answer& one) {
    return quote_bytes(one.bytes) + " (" + to_string(one.status) + ")";
  };
  if (const Answer other = harness.run(twin, body); other != answer) {
    return explain_nondeterminism(original.name(), quote_bytes(body) + " is answered with " +
                                                       quote(answer) + " and with " + quote(other));
  }
  std::vector<ContentHash> hashes(original.key_classes());
  std::vector<ContentHash> other_hashes(twin.key_classes());
  original.hashes(hashes);
  twin.hashes(other_hashes);
  if (hashes == other_hashes) return "";
  return explain_nondeterminism(original.name(), quote_bytes(body) + " leaves different states");
}

/// Executes `bodies` on a service that `make` makes, and copies its state now and then, as replicas
/// do. Tells what the copies lack: nothing ("") if each is the same state, and answers all later
/// commands alike. It also names the first command that is not deterministic, or that changes the
/// state though its footprint only reads.
inline std::string copy_fault(const std::function<std::unique_ptr<Service>()>& make,
                              const std::vector<std::string>& bodies) {
  constexpr std::size_t kCopies = 8;
  ServiceHarness harness;
  const std::unique_ptr<Service> original = make();
  const std::unique_ptr<Service> twin = make();
  std::vector<Copy> copies;
  const auto hashes = [&original] {
    std::vector<ContentHash> now(original->key_classes());
    original->recompute_hashes(now);
    return now;
  };
  for (std::size_t i = 0; i < bodies.size(); ++i) {
    const std::string which = "command " + std::to_string(i + 1);
    if (i % (bodies.size() / kCopies + 1) == 0) {
      copies.emplace_back(*original, make());
      if (const Status& made = copies.back().made(); !made) {
        return "before " + which + ": " + made.error().message;
      }
    }
    Footprint footprint;
    original->footprint(std::as_bytes(std::span{bodies[i]}), footprint);
    const bool reads = std::ranges::none_of(footprint.accesses(), &Access::write);
    const std::vector<ContentHash> before = reads ? hashes() : std::vector<ContentHash>();
    const Answer answer = harness.run(*original, bodies[i]);
    if (reads && hashes() != before) return which + " changes the state, and is said to only read";
    Status same;
    for (Copy& copy : copies) {
      if (same.ok()) same = copy.follow(harness, bodies[i], answer);
    }
    // The twin comes last, so that a clock that has moved for a copy has moved for it too.
    const std::string differs = twin_fault(*original, *twin, harness, bodies[i], answer);
    if (!differs.empty()) return which + ": " + differs;
    if (!same) return which + ": " + same.error().message;
  }
  const Status made = Copy(*original, make()).made();
  return made.ok() ? "" : "at the end: " + made.error().message;
}

/// Checks a state machine in the same way. Messages name it after its class.
template <std::derived_from<StateMachine> Machine>
std::string copy_fault(const std::vector<std::string>& commands) {
  const auto make = [] { return std::make_unique<Machine>(); };
  // GCC and clang both write "Machine = Seats" into the signature.
  std::string name = __PRETTY_FUNCTION__;
  name.erase(0, name.find("= ") + 2);
  name = name.substr(0, name.find_first_of(";]"));
  return copy_fault([make, name] { return make_service(name, 1, make); }, commands);
}

/// One entry of a service as the footprint check sees it: where it is in the footprint space, and a
/// command that makes it.
struct Witness {
  std::uint64_t footprint_key = 0;
  std::string make;
  bool operator==(const Witness&) const = default;
};
/// All entries of a service, by any name that is unique.
using Witnesses = std::map<std::string, Witness>;

/// Executes `body` on `service`, and tells what its footprint missed: nothing ("") if the command
/// changed only what the footprint names as written, and answers and does the same on a service
/// (made by `make_empty`) that holds nothing but what the footprint names.
inline std::string footprint_fault(Service& service, const std::string& body,
                                   const std::function<std::unique_ptr<Service>()>& make_empty,
                                   const std::function<Witnesses(Service&)>& list,
                                   ServiceHarness& harness) {
  Footprint footprint;
  service.footprint(std::as_bytes(std::span{body}), footprint);
  const auto named = [&footprint](std::uint64_t key, bool write) {
    for (const Access& access : footprint.accesses()) {
      if (access.first <= key && key <= access.last && (access.write || !write)) return true;
    }
    return false;
  };
  const Witnesses before = list(service);
  const std::unique_ptr<Service> part = make_empty();
  for (const auto& [name, witness] : before) {
    if (named(witness.footprint_key, false)) harness.run(*part, witness.make);
  }
  const Answer answer = harness.run(service, body);
  const Witnesses after = list(service);
  for (const auto& [name, witness] : before) {
    const auto found = after.find(name);
    const bool changed = found == after.end() || !(found->second == witness);
    if (changed && !named(witness.footprint_key, true)) return "changed " + name;
  }
  for (const auto& [name, witness] : after) {
    if (!before.contains(name) && !named(witness.footprint_key, true)) return "added " + name;
  }
  if (harness.run(*part, body) != answer) return "read more than it names";
  const Witnesses part_after = list(*part);
  for (const auto& [name, witness] : after) {
    if (named(witness.footprint_key, false) && !part_after.contains(name)) {
      return "left out " + name;
    }
  }
  return "";
}

}  // namespace annulus::statemachine
