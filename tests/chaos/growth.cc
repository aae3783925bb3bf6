#include "tests/chaos/growth.h"

#include "consensus/membership/partitions.h"
#include "services/kv/table/kv_table.h"

namespace annulus::chaos {

std::uint32_t Growth::first_slice(std::uint32_t group) const {
  return group * consensus::kSlices / groups_;
}

std::uint32_t Growth::group_of(const std::string& key) const {
  namespace kv = statemachine::kv;
  if (key.find("{1") != std::string::npos) return 0;  // The first tag rule matches it.
  const std::uint32_t key_class =
      kv::class_of(kv::hash_with_class_of_tag(std::as_bytes(std::span(key))));
  std::uint32_t group = 0;
  while (first_slice(group + 1) <= key_class * consensus::kSlices / kv::kKeyClasses) ++group;
  // The second rule comes and goes, so its keys do not stay with the others of their group.
  return key.find("{2") != std::string::npos ? groups_ + group : group;
}

/// The groups leave from the last one down, so the others keep their places in the list.
std::vector<std::string> Growth::replicas_of(std::uint32_t group) const {
  std::vector<std::string> names;
  std::uint32_t seen = 0;
  for (const tools::NodeConfig& node : servers_.config().cluster.nodes) {
    if (node.kind == tools::NodeKind::kReplica && seen++ / kServers == group)
      names.push_back(node.name);
  }
  return names;
}

/// Returns the arguments of a move. All splits come first.
std::vector<std::string> Growth::prepare_move(std::uint32_t number) {
  const bool is_merge = number >= groups_ - 1;
  const std::uint32_t group = groups_ - 1 - number % (groups_ - 1);
  const std::uint32_t end = is_merge ? consensus::kSlices : first_slice(group + 1);
  std::vector<std::string> arguments{
      "cluster", "move", std::to_string(first_slice(group)) + "-" + std::to_string(end - 1),
      "--json", "--to"};
  for (const std::string& name : replicas_of(is_merge ? group - 1 : group))
    arguments.push_back(name);
  if (is_merge) {
    for (const std::string& name : replicas_of(group)) servers_.forget_node(name);
  }
  return arguments;
}

std::vector<std::string> Growth::prepare_step() {
  if (step_ == 0) return {"cluster", "tags", "add", "first", "1*", "--force"};
  if (step_ < groups_) return prepare_move(step_ - 1);
  if (step_ == groups_ + 1 || step_ + 1 == steps()) {
    return {"cluster", "tags", "remove", "second", "--force"};
  }
  if (step_ < groups_ + kChangesInGroups)
    return {"cluster", "tags", "add", "second", "2*", "--force"};
  return prepare_move(step_ - 1 - kChangesInGroups);
}

void Growth::advance(double progress) {
  if (servers_.is_tool_running()) return;
  const std::string result = tool_.empty() ? "" : servers_.last_line_of(tool_);
  if (result.starts_with("{") || result.ends_with("changed.") || result.ends_with("already.") ||
      result.find("has no tag rule") != std::string::npos) {
    ++step_;
    tool_.clear();
  }
  if (step_ == steps() || progress * steps() < step_) return;
  tool_ = "step" + std::to_string(step_ + 1);
  servers_.start_tool(tool_, prepare_step());
}

Status Growth::check_finished() const {
  return step_ == steps() ? Status{} : Error{"see " + tool_ + ".log"};
}

}  // namespace annulus::chaos
