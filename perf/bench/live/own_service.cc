#include "perf/bench/live/own_service.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>

#include "node/services.h"
#include "statemachine/entity_service.h"

namespace annulus::bench {
namespace {

/// It takes one word of a command for the entity's name, and never executes.
class EntityInWord final : public statemachine::EntityService {
 public:
  explicit EntityInWord(std::uint32_t word) : word_(word) {}

  Target target(std::string_view command) const override {
    std::string_view word;
    for (std::uint32_t i = 0; i < word_; ++i) {
      command.remove_prefix(std::min(command.find_first_not_of(' '), command.size()));
      word = command.substr(0, command.find(' '));
      command.remove_prefix(word.size());
    }
    return Target::write(word);
  }
  Reply execute(Context& /*entity*/, std::string_view /*command*/) const override {
    return {statemachine::CommandStatus::kFailed, ""};
  }

 private:
  const std::uint32_t word_;
};

}  // namespace

annulus::Result<OwnCommands> open_own_commands(const OwnServiceOptions& options,
                                               const LoadShape& shape) {
  std::optional<CommandFile> files[2];
  for (const bool is_read : {false, true}) {
    const std::string& path = is_read ? options.reads_file : options.writes_file;
    const std::string option = is_read ? "--reads" : "--writes";
    const bool is_needed = shape.read_percent != (is_read ? 0 : 100);
    if (is_needed == path.empty()) {
      const std::string mix = "with " + std::to_string(shape.read_percent) + " % reads, ";
      return Error{is_needed ? mix + "--service needs a file of commands in " + option
                             : mix + option + " is not used; set the percentage with --read"};
    }
    if (!is_needed) continue;
    auto file = CommandFile::open(path, options.is_hex);
    if (!file) return file.error();
    files[is_read ? 1 : 0] = std::move(file).value();
  }
  return OwnCommands(std::move(files[0]), std::move(files[1]));
}

Status offer_routing(const OwnServiceOptions& options, const std::string& service,
                     const tools::ClusterConfig& cluster) {
  std::vector<tools::ServiceMaker> makers{tools::kv_service(), tools::btree_service()};
  if (options.entity_word != 0) {
    const auto make = [word = options.entity_word] { return std::make_shared<EntityInWord>(word); };
    makers.push_back(tools::entity_service(service, make));
    // Replicas rely on the routes that clients send, and only the true code knows those.
    makers.back().routes_in_clients = false;
  }
  if (Status offered = tools::offer_services(std::move(makers)); !offered) return offered;
  for (const tools::ServiceConfig& each : cluster.services) {
    if (cluster.partitions == 1 || tools::find_service(each.name) != nullptr) continue;
    return Error{"a cluster with 'partitions' needs the code of its service '" + each.name +
                 "' in a native client; load it with a client of your own"};
  }
  return {};
}

}  // namespace annulus::bench
