#include "perf/bench/live/load_page.h"

#include <algorithm>
#include <map>
#include <set>

#include "node/server/health/units.h"
#include "perf/bench/html.h"
#include "perf/bench/live/latency_curve.h"
#include "perf/bench/result_text.h"
#include "tools/cli/trace/trace.h"

namespace annulus::bench {
namespace {

std::string html_paragraph(const std::string& text) { return html_element("p", text) + "\n"; }

std::string step_title(const ObservedStep& step) {
  return grouped_text(static_cast<double>(step.load.offered_per_second)) + " commands/s";
}

template <typename Reports>
std::set<std::string> servers_missing_in(const LoadPage& page, const Reports& reports) {
  std::set<std::string> missing(page.servers.begin(), page.servers.end());
  for (const auto& report : reports) missing.erase(report.process);
  return missing;
}

std::string missing_servers_html(const std::set<std::string>& missing) {
  if (missing.empty()) return "";
  return html_paragraph("No answer came from " + comma_separated({missing.begin(), missing.end()}) +
                        ". Such a server is down, or its metrics port cannot be reached.");
}

/// A server that was silent or had a problem at any time has changed what the whole run means.
std::string problems_html(const LoadPage& page) {
  std::set<std::string> missing;
  std::set<std::string> listed;
  std::vector<HtmlRow> rows = {{"first seen at", "reported by", "problem", "advice"}};
  const auto add = [&](const std::string& time, const std::vector<ServerReport>& servers) {
    missing.merge(servers_missing_in(page, servers));
    for (const ServerReport& server : servers) {
      for (const tools::Finding& finding : server.findings) {
        if (finding.level == tools::Finding::Level::kLimit) continue;
        if (!listed.insert(finding.text).second) continue;
        rows.push_back({time, server.process, finding.text, finding.advice});
      }
    }
  };
  for (const ObservedStep& step : page.steps) add(step_title(step), step.servers);
  if (page.at_end) add("the end", *page.at_end);
  return missing_servers_html(missing) +
         (listed.empty() ? "" : html_element("h2", "Problems") + html_table(rows));
}

std::string latency_html(const LoadPage& page) {
  if (page.steps.empty()) return html_paragraph("No step was completed.");
  std::vector<LoadStep> loads;
  std::vector<HtmlRow> rows = {{"offered/s", "answered/s", "median", "p99", "p99.9",
                                "generator busy", "busiest stage", "remark"}};
  for (const ObservedStep& step : page.steps) {
    loads.push_back(step.load);
    const StepCells cells = step_cells(step);
    rows.emplace_back(cells.begin(), cells.end());
  }
  return latency_curve(loads) + html_table(rows) +
         html_paragraph(
             "Each row is one step, in the order of the run. The p99.9 of a step with 3,000 "
             "commands rests on three of them. The latency of a step that fell behind grows with "
             "its length.");
}

std::string conditions_html(const LoadPage& page) {
  std::vector<HtmlRow> rows = {{"subject", "condition"}};
  for (const auto& [subject, text] : page.conditions) rows.push_back({subject, text});
  return html_table(rows);
}

std::string traces_html(const LoadPage& page, const ObservedStep* shown) {
  if (shown == nullptr)
    return html_paragraph("There are no traces, because no step was completed.");
  std::string html = html_paragraph(
      "These are a typical batch of each step, and the slowest ones of its seconds. They include "
      "the batches of other clients, and omit the time that a command has waited in the generator. "
      "Ages count from the end of the step. See \"Explaining latency\" in the manual.");
  for (const ObservedStep& step : page.steps) {
    std::string text = step.traces.empty() ? "No server has sent its traces." : "";
    for (const std::string& line :
         tools::render_traces(step.traces, page.trace_seconds, "these servers")) {
      text += line + "\n";
    }
    if (!step.traces.empty() && step.load.seconds < page.trace_seconds) {
      text += "\nThe step was shorter than that time, so some of these may be from before it.\n";
    }
    html += (&step == shown ? "<details open>" : "<details>") +
            html_element("summary", step_title(step)) + html_element("pre", text) +
            missing_servers_html(servers_missing_in(page, step.traces)) + "</details>\n";
  }
  return html;
}

std::string core_map_html(const std::vector<ServerReport>& servers) {
  std::vector<HtmlRow> rows = {{"server", "CPU", "stages, and how busy each was"}};
  for (const ServerReport& server : servers) {
    std::map<std::uint64_t, std::vector<std::string>> stages;  // by CPU
    for (const tools::StageLoad& load : server.stages) {
      stages[load.cpu].push_back(load.node + "." + load.stage + " " +
                                 tools::percent_text(load.busy));
    }
    for (const auto& [cpu, names] : stages) {
      rows.push_back({server.process, std::to_string(cpu), comma_separated(names)});
    }
  }
  return html_table(rows) +
         html_paragraph(
             "Unless a CPU is isolated or named in [cores], its stages only start there, and the "
             "kernel may move them.");
}

std::string cards_html(const std::vector<ServerReport>& servers) {
  const auto flow_text = [](const tools::NetworkLoad::Flow& flow) {
    return grouped_text(flow.packets) + " (" + tools::rounded_text(8e-6 * flow.bytes) + ")";
  };
  std::vector<HtmlRow> rows = {{"server", "port", "MTU", "link, Mbit/s", "packets/s in (Mbit/s)",
                                "packets/s out (Mbit/s)", "errors/s", "overflows/s"}};
  for (const ServerReport& server : servers) {
    if (!server.network) {
      rows.push_back({server.process, "It uses no network."});
      continue;
    }
    const tools::NetworkLoad& load = *server.network;
    const auto link_mbps = static_cast<double>(load.link_mbps);
    rows.push_back({server.process, load.transport, std::to_string(load.mtu),
                    load.link_mbps == 0 ? "unknown" : grouped_text(link_mbps),
                    flow_text(load.received), flow_text(load.sent), grouped_text(load.errors),
                    grouped_text(load.overflows)});
  }
  return html_table(rows);
}

/// `table` makes the part from the servers' reports in the step `shown`, which may be null.
std::string servers_html(const LoadPage& page, const ObservedStep* shown,
                         std::string (*table)(const std::vector<ServerReport>&)) {
  if (shown == nullptr) return html_paragraph("This is unknown, because no step was completed.");
  const std::string missing = missing_servers_html(servers_missing_in(page, shown->servers));
  if (shown->servers.empty()) {
    return html_paragraph(
               "This is unknown, because no server's counters were read. Name the servers with "
               "--config, --metrics or --dir.") +
           missing;
  }
  return html_paragraph("The servers reported this at " + step_title(*shown) + ".") +
         table(shown->servers) + missing;
}

std::string doctor_html(const LoadPage& page) {
  std::vector<doctor::Finding> findings = page.findings;
  std::ranges::stable_sort(findings, std::greater{}, &doctor::Finding::health);
  std::vector<HtmlRow> rows = {{"health", "subject", "finding", "why it matters", "fix"}};
  for (const doctor::Finding& each : findings) {
    rows.push_back({to_string(each.health), each.subject, each.state, each.reason, each.fix});
  }
  std::string scope = "The doctor can examine only the machine of the generator. ";
  scope += page.local_servers.empty()
               ? "It has checked no card and no disk, because that needs --config and a server "
                 "that runs there."
               : "There it has checked " + comma_separated(page.local_servers) + ".";
  if (page.local_servers.empty() || page.local_servers.size() < page.servers.size()) {
    scope += " Run `annulus doctor --name NAME` on each other server.";
  }
  return html_paragraph(scope) + html_table(rows);
}

}  // namespace

std::string to_html(const LoadPage& page) {
  const ObservedStep* shown = fastest_kept_up(page.steps);
  if (shown == nullptr && !page.steps.empty()) shown = &page.steps.back();
  std::string body = html_element("pre", page.outcome) + "\n" + problems_html(page);
  const auto add = [&](const char* title, const std::string& html) {
    body += html_element("h2", title) + "\n" + html;
  };
  add("Latency", latency_html(page));
  add("Conditions", conditions_html(page));
  add("Traces of the tail", traces_html(page, shown));
  add("Core map", servers_html(page, shown, core_map_html));
  add("Network cards", servers_html(page, shown, cards_html));
  add("Findings of the doctor", doctor_html(page));
  return html_page("Annulus under load", body);
}

}  // namespace annulus::bench
