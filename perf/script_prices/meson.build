script_prices = executable('script_prices', files(
    'command_loops.cc',
    'library_loops.cc',
    'main.cc',
    'price_check.cc',
  ), link_with: services, kwargs: warm)
test('script_prices', script_prices, args: '--largest', suite: 'perf', timeout: 7200)
