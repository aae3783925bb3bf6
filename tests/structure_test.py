#!/usr/bin/env python3
"""Plants a violation of each rule in structure.py, and expects the complaint."""

import unittest

from structure import FOLDER_FILES_MAX, METHODS_MAX, structure_complaints


def complaints(sources):
    return list(structure_complaints(sources))


def source(namespace, definition):
    return f"namespace {namespace} {{\n\n{definition} {{\n}}\n\n}}\n"


def header(methods, comment=""):
    declarations = "".join(f"  [[nodiscard]] int get{n}() const;\n" for n in range(methods))
    return (f"{comment}class Big final : public Base {{\n public:\n  explicit Big(int size);\n"
            f"{declarations}\n private:\n  struct Part {{\n    void nested();\n  }};\n"
            "  int size_ = limit(1);\n};\n")


class StructureTest(unittest.TestCase):
    def test_a_class_has_one_source_file(self):
        first = source("annulus::a", "void Node::start()")
        for definition in ["Node::Node(int id) : id_(id)", "Node::~Node()",
                           "const std::vector<int>& Node::peers() const",
                           "Result<Node::Id>\nNode::identify()",
                           "bool Node::operator==(const Node& other) const"]:
            found = complaints({"a/node.cc": first, "a/more.cc": source("annulus::a", definition)})
            self.assertEqual(len(found), 1, definition)
            self.assertIn("annulus::a::Node", found[0])

    def test_classes_of_one_name_may_be_in_different_namespaces(self):
        self.assertEqual(complaints({"a/node.cc": source("annulus::a", "void Node::start()"),
                                     "b/node.cc": source("annulus::b", "void Node::start()")}), [])

    def test_a_large_class_says_why(self):
        self.assertEqual(complaints({"a/big.h": header(METHODS_MAX)}), [])
        self.assertEqual(len(complaints({"a/big.h": header(METHODS_MAX + 1, "/// Big.\n")})), 1)
        reason = "/// This is one class\n/// because its rules share all of its state.\n"
        self.assertEqual(complaints({"a/big.h": header(METHODS_MAX + 1, reason)}), [])

    def test_a_folder_has_a_limit_that_tests_do_not_count_against(self):
        full = {f"a/{n}.h": "" for n in range(FOLDER_FILES_MAX)}
        self.assertEqual(complaints(full | {"a/one_test.cc": "", "a/b/one.h": ""}), [])
        self.assertEqual(len(complaints(full | {"a/one.cc": ""})), 1)


if __name__ == "__main__":
    unittest.main()
