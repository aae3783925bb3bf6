#include "node/server/status/status_json.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "node/server/health/cluster_verdict.h"

namespace annulus::tools {
namespace {

#include "node/server/status/released_status.inc"

/// Drops the received text, so that the value is written from its fields.
template <typename T>
T read_only_fields(const std::string& text) {
  T value = read_status<T>(text).value();
  value.received_json.clear();
  return value;
}

ClusterAnswers answers_behind_report(const std::string& text) {
  const auto report = nlohmann::json::parse(text);
  ClusterAnswers answers{.members = read_only_fields<MemberList>(report["members"].dump()),
                         .network_reached = true,
                         .probed = true};
  for (const nlohmann::json& node : report["nodes"]) {
    NodeAnswer& answer = answers.nodes.emplace_back();
    for (const NodeKind kind : {NodeKind::kAcceptor, NodeKind::kReplica, NodeKind::kProxy}) {
      if (node["kind"] == to_string(kind)) answer.kind = kind;
    }
    answer.name = node["name"];
    answer.address = node["address"];
    if (node["told"].is_object()) answer.told = read_only_fields<NodeStatus>(node["told"].dump());
    answer.refusal = node["refusal"];
    answer.executed_probe = node["executed_probe"];
  }
  for (const auto& [name, members] : report["by_node"].items()) {
    answers.local_members[name] = read_only_fields<MemberList>(members.dump());
  }
  return answers;
}

/// Each node runs on the server whose name ends with the same digit.
Config config_of_four_servers(const ClusterAnswers& answers) {
  Config config;
  config.cluster.durability = Durability::kDisk;
  config.cluster.partitions = 16;
  config.cluster.servers = {{"server1"}, {"server2"}, {"server3"}, {"server4"}};
  for (const NodeAnswer& node : answers.nodes) {
    config.cluster.nodes.push_back({.kind = node.kind, .name = node.name});
    config.cluster.servers.at(node.name.back() - '1').nodes.push_back(node.name);
  }
  return config;
}

std::string without_times_of_day(std::string text) {
  const std::string_view example = "silent since 2027-01-02T21:11:49Z";
  for (std::size_t at = 0; (at = text.find("silent since", at)) != std::string::npos;) {
    text.erase(at, example.size());
  }
  return text;
}

TEST(StatusJson, TheAnswersOfReleasedNodesGiveTheReleasedReport) {
  for (const char* released : kReleasedReports) {
    const ClusterAnswers answers = answers_behind_report(released);
    const ClusterReport report = make_report(config_of_four_servers(answers), answers);
    EXPECT_EQ(without_times_of_day(write_status(report)), without_times_of_day(released));
    EXPECT_EQ(report.texts(Finding::Level::kOutage).size(), report.serves ? 0U : 1U);
  }
}

TEST(StatusJson, AReleasedProcessReportKeepsItsBytes) {
  EXPECT_EQ(write_status(read_status<ProcessReport>(kReleasedProcessReport).value()),
            kReleasedProcessReport);
}

TEST(StatusJson, TheKeysOfRareConditionsKeepTheirNames) {
  const std::string text =
      R"({"address":"a","cannot_merge":true,"cannot_write":true,"clock_ahead_ms":-2000,)"
      R"("falling_behind":true,"faults":["f"],"gets_nothing":true,"kind":"replica",)"
      R"("large_packets_lost_to":"b","name":"n","never_heard":["c"],"refused_at_border":2,)"
      R"("release":"r","slow_command":true,"upgrades_stored":1,"waits":"\u00e4","warnings":["w"]})";
  EXPECT_EQ(write_status(read_only_fields<NodeStatus>(text)), text);
  EXPECT_TRUE(write_status(NodeStatus{.name = "\xff"}).contains(R"("name":"\ufffd")"));
}

TEST(StatusJson, WhatAnOlderReleaseOmitsHasItsDefault) {
  const auto status = read_status<NodeStatus>(R"({"name":"a","log":{"full_percent":3}})").value();
  EXPECT_EQ(status.log.value().full_percent, 3U);
  EXPECT_FALSE(status.has_slow_disk());
  EXPECT_FALSE(status.supports);
  EXPECT_EQ(read_status<MemberList>(R"({"epoch":2})").value().versions.level(), 1);
}

TEST(StatusJson, WhatANewerReleaseAddsIsPassedOn) {
  const std::string text = R"({"log":{"new":[1]},"name":"a","new":true,"standing":"new"})";
  EXPECT_EQ(write_status(read_status<NodeStatus>(text).value()), text);
  auto members = read_status<MemberList>(R"({"replicas":[{"address":"id","new":1}]})").value();
  members.replicas.at(0).address = "host";
  EXPECT_EQ(write_status(members), R"({"replicas":[{"address":"host","new":1}]})");
}

TEST(StatusJson, AMalformedStatusIsRefused) {
  for (const char* text :
       {"", "[]", R"({"name":"a)", R"({"name":1})", R"({"faults":1})", R"({"stores":[1]})"}) {
    EXPECT_FALSE(read_status<NodeStatus>(text)) << text;
  }
}

TEST(StatusJson, AnAcceptorTellsOfTheBackupAndOfPendingChanges) {
  const std::string text =
      R"({"address":"a","backup_age_ms":5,"backup_failures":2,"epoch":1,"kind":"acceptor",)"
      R"("majority_lost":false,"name":"n",)"
      R"("pending":[{"joining":"b","kind":"replacement","leaving":"c","operation":7}],)"
      R"("release":"r","settled":true,"standing":"member","waits":""})";
  EXPECT_EQ(write_status(read_only_fields<NodeStatus>(text)), text);
}

}  // namespace
}  // namespace annulus::tools
