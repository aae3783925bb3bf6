# Checkers of what clients saw, for the simulator and for `annulus chaos`.
history_sources = files(
  'linearizability.cc',
  'model.cc',
  'model_keys.cc',
)
history = static_library('history', history_sources, link_with: statemachine, kwargs: library)
