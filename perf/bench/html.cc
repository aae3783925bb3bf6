#include "perf/bench/html.h"

#include <algorithm>

#include "dataplane/quoting.h"

namespace annulus::bench {
namespace {

constexpr const char* kHtmlHead = R"(<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<style>
body { font: 16px/1.5 sans-serif; max-width: 60em; margin: 2em auto; padding: 0 1em }
table { border-collapse: collapse; display: block; overflow-x: auto; margin: 1em 0 }
td, th { text-align: left; vertical-align: top; padding: .2em 1em .2em 0 }
tr { border-bottom: 1px solid #ccc } svg { max-width: 100%; height: auto }
pre { white-space: pre-wrap } summary { cursor: pointer }
</style>
)";

}  // namespace

std::string html_text(std::string_view text) {
  std::string html;
  while (true) {
    const std::size_t end = std::min(text.find('\n'), text.size());
    for (const char each : log_text(text.substr(0, end))) {
      html += each == '<' ? "&lt;" : each == '&' ? "&amp;" : std::string(1, each);
    }
    if (end == text.size()) return html;
    html += '\n';
    text.remove_prefix(end + 1);
  }
}

std::string html_element(const std::string& name, std::string_view text) {
  return "<" + name + ">" + html_text(text) + "</" + name + ">";
}

std::string html_table(const std::vector<HtmlRow>& rows) {
  std::string html = "\n<table>\n";
  for (const char* kind = "th"; const HtmlRow& row : rows) {
    html += "<tr>";
    for (const std::string& cell : row) html += html_element(kind, cell);
    html += "</tr>\n";
    kind = "td";
  }
  return html + "</table>\n";
}

std::string html_page(std::string_view title, const std::string& body) {
  return kHtmlHead + html_element("title", title) + "\n" + html_element("h1", title) + "\n" + body +
         "</html>\n";
}

}  // namespace annulus::bench
