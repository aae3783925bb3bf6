// A command's syntax (command_syntax.h) as the tree of arguments that COMMAND DOCS reports.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace annulus::proxy {

struct SyntaxNode {
  std::string name;        // It differs from those of its siblings.
  std::string_view type;   // that of a value, or "pure-token", "oneof" or "block"
  std::string_view token;  // the literal word that comes first, if there is one
  bool is_optional = false;
  bool is_repeated = false;
  bool repeats_token = false;
  std::vector<SyntaxNode> children;
};

/// `syntax` is well-formed, and outlives the result.
std::vector<SyntaxNode> parse_syntax(std::string_view syntax);

}  // namespace annulus::proxy
