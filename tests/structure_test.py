#!/usr/bin/env python3
"""Plants a violation of each rule in structure.py, and expects the complaint."""

import unittest

from structure import (FOLDER_FILES_MAX, METHODS_MAX, cycle_complaints, folder_cycles,
                       layer_complaints, structure_complaints)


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

    def test_a_local_name_may_not_hide_that_of_a_header(self):
        local = {"a/keys.cc": "namespace annulus::a {\nnamespace {\nint growth(int) {\n}\n"}
        for namespace, count in {"annulus::a": 1, "annulus": 1, "annulus::b": 0}.items():
            found = complaints(local | {"a/growth.h": source(namespace, "inline int growth(int)")})
            self.assertEqual(len(found), count, namespace)

    def test_a_large_class_says_why(self):
        self.assertEqual(complaints({"a/big.h": header(METHODS_MAX)}), [])
        self.assertEqual(len(complaints({"a/big.h": header(METHODS_MAX + 1, "/// Big.\n")})), 1)
        reason = "/// This is one class\n/// because its rules share all of its state.\n"
        self.assertEqual(complaints({"a/big.h": header(METHODS_MAX + 1, reason)}), [])

    def test_a_folder_has_a_limit_that_tests_do_not_count_against(self):
        full = {f"a/{n}.h": "" for n in range(FOLDER_FILES_MAX)}
        self.assertEqual(complaints(full | {"a/one_test.cc": "", "a/b/one.h": ""}), [])
        self.assertEqual(len(complaints(full | {"a/one.cc": ""})), 1)


def including(*headers):
    return "".join(f'#include "{name}"\n' for name in headers)


class CycleTest(unittest.TestCase):
    LAYERED = {"a/top/t.h": including("a/middle/deep/m.h"),
               "a/middle/deep/m.h": including("a/low/l.h"), "a/low/l.h": ""}
    CYCLIC = LAYERED | {"a/low/other.cc": including("a/middle/deep/m.h")}

    def test_a_cycle_is_refused_unless_it_is_listed(self):
        [found] = cycle_complaints(self.CYCLIC, set())
        self.assertIn("a/: low middle: these folders include each other", found)
        self.assertEqual(list(cycle_complaints(self.CYCLIC, {"a/: low middle"})), [])

    def test_a_listed_cycle_may_not_grow(self):
        grown = self.CYCLIC | {"a/low/l.cc": including("a/top/t.h")}
        found = next(cycle_complaints(grown, {"a/: low middle"}))
        self.assertIn("a/: low middle top: these folders include each other", found)

    def test_a_cycle_that_is_gone_must_leave_the_list(self):
        [found] = cycle_complaints(self.LAYERED, {"a/: low middle"})
        self.assertIn("is gone", found)

    def test_the_files_of_the_parent_count_one_by_one(self):
        tree = {"a/all.h": "", "a/all.cc": including("a/b/b.h"), "a/types.h": ""}
        self.assertEqual(folder_cycles(tree | {"a/b/b.h": including("a/types.h")}), set())
        self.assertEqual(folder_cycles(tree | {"a/b/b.h": including("a/all.h")}), {"a/: . b"})

    def test_tests_and_their_headers_make_no_cycle(self):
        upwards = including("a/top/t.h")
        tests = {"a/low/l_test.cc": upwards, "a/low/harness.h": "// For tests: a rig.\n" + upwards}
        self.assertEqual(folder_cycles(self.LAYERED | tests), set())


class LayerTest(unittest.TestCase):
    def complaints(self, name, *headers):
        return list(layer_complaints({name: including(*headers)}, "a/", ["low", "top"]))

    def test_a_layer_includes_itself_and_what_is_below(self):
        self.assertEqual(self.complaints("a/top/deep/t.h", "a/top/u.h", "a/low/l.h", "b/c/d.h"), [])
        self.assertEqual(self.complaints("a/all.h", "a/top/t.h"), [])
        self.assertEqual(self.complaints("b/low/l.h", "a/top/t.h"), [])

    def test_an_upward_include_is_refused_even_without_a_cycle(self):
        for included in ["a/top/deep/t.h", "a/all.h"]:
            [found] = self.complaints("a/low/deep/l.cc", included)
            self.assertIn(f"the layer low may not include {included}", found)

    def test_a_test_may_include_any_layer(self):
        self.assertEqual(self.complaints("a/low/l_test.cc", "a/top/t.h"), [])

    def test_every_subfolder_is_a_layer(self):
        [found] = self.complaints("a/other/o.h")
        self.assertIn("is in no layer", found)


if __name__ == "__main__":
    unittest.main()
