# Checkers of what clients saw, for the simulator.
history_sources = files(
  'linearizability.cc',
  'model.cc',
  'redis_collections.cc',
  'redis_field_expiry.cc',
  'redis_model.cc',
  'redis_streams.cc',
  'watch_model.cc',
)
history = static_library('history', history_sources, link_with: services, kwargs: library)
