#include "node/embedding/cluster_cores.h"

namespace annulus::tools {

void ClusterCores::add_stage(const std::string& name, dataplane::Stage& stage) {
  added_stages_.push_back({name, &stage});
  registry_.add(name, std::string("stage.") + stage.name(), stage.stage_counters());
}

Gate& ClusterCores::gate(const std::string& node) {
  CHECK(gates_.contains(node));
  return gates_.at(node);
}

void ClusterCores::put_behind_gate(Cores::Entry& entry) {
  gated_stages_.push_back(std::make_unique<GatedStage>(*entry.stage, gates_[entry.node]));
  entry.stage = gated_stages_.back().get();
  // The core counts turns for the stage that it polls, which is now the gated one.
  registry_.add(entry.node, std::string("stage.") + entry.stage->name(),
                entry.stage->stage_counters());
}

Status ClusterCores::start(const std::vector<std::unique_ptr<Node>>& nodes) {
  std::vector<Cores::Entry> entries = Cores::entries(nodes);
  if (gated_) {
    for (Cores::Entry& entry : entries) put_behind_gate(entry);
  }
  entries.insert(entries.end(), added_stages_.begin(), added_stages_.end());
  auto cores = Cores::plan(std::move(entries), process_, dataplane::this_host());
  if (!cores) return cores.error();
  cores_ = std::move(cores).value();
  cores_->add_counters(registry_);
  return cores_->start();
}

void ClusterCores::attach(Node& node) {
  std::vector<dataplane::Stage*> stages = node.stages();
  for (dataplane::Stage*& stage : stages) {
    Cores::Entry entry{node.name(), stage};
    if (gated_) put_behind_gate(entry);
    stage = entry.stage;
  }
  cores_->attach(node.name(), stages);
}

void ClusterCores::stop() {
  if (cores_) cores_->stop();
}

void ClusterCores::stop_to_replace(const std::string& name) {
  stop();
  cores_->remove_counters(registry_);
  retired_cores_.push_back(std::move(cores_));
  if (gated_) gates_[name].open();
}

}  // namespace annulus::tools
