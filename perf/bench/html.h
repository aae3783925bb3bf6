// Writes the pages of `annulus bench`, which refer to no other file and have no scripts.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace annulus::bench {

using HtmlRow = std::vector<std::string>;

/// Returns text that is safe between two tags of HTML or SVG, whoever has chosen it. It keeps line
/// feeds, and shows other control characters and invalid UTF-8 as \xNN.
std::string html_text(std::string_view text);
/// These two escape their texts. The first row of a table has its headings.
std::string html_element(const std::string& name, std::string_view text);
std::string html_table(const std::vector<HtmlRow>& rows);
/// `body` is HTML already.
std::string html_page(std::string_view title, const std::string& body);

}  // namespace annulus::bench
