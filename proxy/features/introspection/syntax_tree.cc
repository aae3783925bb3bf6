#include "proxy/features/introspection/syntax_tree.h"

#include <algorithm>
#include <utility>

#include "dataplane/result.h"
#include "proxy/features/introspection/command_syntax.h"
#include "proxy/protocol/commands/command_errors.h"

namespace annulus::proxy {
namespace {

class SyntaxParser {
 public:
  explicit SyntaxParser(std::string_view syntax) : rest_(syntax) {}

  bool is_at_end() const { return rest_.empty(); }

  std::vector<SyntaxNode> take_sequence() {
    std::vector<SyntaxNode> nodes;
    do {
      add_sibling(nodes, take_argument());
    } while (take(" "));
    return nodes;
  }

 private:
  static bool begins_value(char c) { return c >= 'a' && c <= 'z'; }

  static void add_sibling(std::vector<SyntaxNode>& nodes, SyntaxNode node) {
    if (std::ranges::count(nodes, node.name, &SyntaxNode::name) != 0) {
      node.name.append("-").append(std::to_string(nodes.size() + 1));
    }
    nodes.push_back(std::move(node));
  }

  static SyntaxNode combine(std::string_view type, std::vector<SyntaxNode> nodes) {
    if (nodes.size() == 1) return std::move(nodes[0]);
    SyntaxNode group{.name = nodes[0].name + "-" + std::string(type), .type = type};
    group.children = std::move(nodes);
    return group;
  }

  bool take(std::string_view text) {
    const bool is_next = rest_.starts_with(text);
    if (is_next) rest_.remove_prefix(text.size());
    return is_next;
  }

  SyntaxNode take_alternatives(std::string_view end) {
    std::vector<SyntaxNode> nodes;
    do {
      add_sibling(nodes, combine("block", take_sequence()));
    } while (take("|"));
    CHECK(take(end));
    return combine("oneof", std::move(nodes));
  }

  /// A literal word belongs to the value or the group that follows it.
  SyntaxNode take_word() {
    const std::string_view word = rest_.substr(0, rest_.find_first_of(" |])."));
    CHECK(!word.empty());
    rest_.remove_prefix(word.size());
    if (begins_value(word[0])) return {.name = std::string(word), .type = type_of_value(word)};
    const bool has_operand =
        rest_.size() > 1 && (rest_[1] == '(' || begins_value(rest_[1])) && take(" ");
    SyntaxNode node = has_operand ? take_argument() : SyntaxNode{.type = "pure-token"};
    if (!has_operand || !node.children.empty()) node.name = lower_case(word);
    node.token = word;
    return node;
  }

  SyntaxNode take_argument() {
    const bool is_optional = take("[");
    SyntaxNode node =
        is_optional || take("(") ? take_alternatives(is_optional ? "]" : ")") : take_word();
    node.is_optional = is_optional;
    if (take("...")) {
      node.is_repeated = true;
      node.repeats_token = !node.token.empty();
    }
    return node;
  }

  std::string_view rest_;
};

}  // namespace

std::vector<SyntaxNode> parse_syntax(std::string_view syntax) {
  if (syntax.empty()) return {};
  SyntaxParser parser(syntax);
  std::vector<SyntaxNode> nodes = parser.take_sequence();
  CHECK(parser.is_at_end());
  return nodes;
}

}  // namespace annulus::proxy
