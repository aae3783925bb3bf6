# The only library that sees DPDK. Its package names a -march of its own: ours comes last and wins.
dpdk = dependency('libdpdk', version: '>=22.11', include_type: 'system',
                  required: get_option('tests').enabled() and get_option('dpdk').auto() ? true :
                            get_option('dpdk'))
dpdk_sources = files(
  'bond.cc',
  'bypass/bypass_memory.cc',
  'bypass/bypass_sender.cc',
  'bypass/doorbell.cc',
  'group_table.cc',
  'hang_detector.cc',
  'host_checks.cc',
  'memberships.cc',
  'neighbour_table.cc',
  'net_stack.cc',
  'packet.cc',
  'routing/router.cc',
  'switch_address.cc',
)
if dpdk.found()
  dpdk_sources += files(
    'burst_guard.cc',
    'bypass/bypass_port.cc',
    'device_monitor.cc',
    'dpdk_port.cc',
    'dpdk_sender.cc',
    'dpdk_transport.cc',
    'eal.cc',
    'ethernet_device.cc',
    'frame_memory.cc',
    'mbuf_pool.cc',
    'packet_distributor.cc',
    'shared_net_stack.cc',
    'software_switch.cc',
  )
else
  dpdk_sources += files('absent.cc')
endif
with_dpdk = library + {'cpp_args': library['cpp_args'] + march}
# An object of its own: of programs that link the installed library, few need what it needs.
dpdk_telemetry = dpdk.found() ? [static_library('dpdk_telemetry', 'telemetry.cc', dependencies: dpdk,
                                                kwargs: with_dpdk)] : []
dataplane_dpdk = static_library('dataplane_dpdk', dpdk_sources, dependencies: dpdk,
                                link_whole: dpdk_telemetry, link_with: dataplane, kwargs: with_dpdk)

if dpdk.found() and alone
  software_card = static_library('software_card', 'card/software_card.cc', dependencies: dpdk,
                                 link_with: dataplane_dpdk, kwargs: with_dpdk)
  test_programs += {'dpdk': {
    'link_with': dataplane_dpdk,
    'dependencies': [dpdk, compiler.find_library('rte_net_ring')],
    'cpp_args': march,
    'tests': {
      'dpdk': files(
        'burst_guard_test.cc',
        'device_monitor_test.cc',
        'dpdk_port_test.cc',
        'dpdk_transport_test.cc',
        'eal_test.cc',
        'software_switch_test.cc',
      ),
      'dpdk_bond': files('bonded_port_test.cc'),
      'dpdk_start': files('start_errors_test.cc'),
    },
  }}
endif
