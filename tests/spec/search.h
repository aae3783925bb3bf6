// What the three models ask of the program that Spin generates from them. That program is C, and so
// is this header. check.py passes the bounds in the environment, so one program serves all
// searches.
#pragma once

#ifdef __cplusplus
extern "C" {
#endif

/// Returns the search's setting of this name, or an empty text.
const char* setting(const char* name);
/// Returns the search's bound of this name, or 0 if it has none.
int bound(const char* name);
/// Returns whether the search drops this rule.
int drops(const char* rule);
/// Returns whether the search asserts this guarantee.
int asserts(const char* guarantee);
/// Prints the name of a step, once in a search and each time in a replay. Returns whether this is a
/// replay, in which the caller may add the step's arguments to the line.
int note_step(const char* name);

#ifdef __cplusplus
}
#endif
