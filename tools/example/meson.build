# A service of one's own, as its author builds it.
accounts = executable('accounts', 'accounts.cc', dependencies: annulus_dep)
flights = executable('flights', 'flights.cc', dependencies: annulus_dep)
new_field = executable('new_field', 'new_field.cc', dependencies: annulus_dep)
exchange_test = executable('exchange-test', 'exchange/test.cc', dependencies: annulus_dep)
ledger_test = executable('ledger-test', 'ledger/test.cc', dependencies: annulus_dep)
seats = executable('seats', 'seats.cc', dependencies: annulus_dep)
kv_client = executable('kv_client', 'kv_client.cc', dependencies: annulus_dep)
exchange_server = executable('exchange-server', 'exchange/main.cc', dependencies: annulus_dep)
