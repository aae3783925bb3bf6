# Lua is unpacked while meson configures, so its headers exist before anything is compiled. Reading
# the patch makes meson configure again when it changes.
import('fs').read('lua.patch')
lua_directory = meson.current_build_dir() / 'source'
lua_unpacked = run_command(files('../../../tools/lua-source'), lua_directory,
                           get_option('lua_archive'), check: false)
if lua_unpacked.returncode() != 0
  error(lua_unpacked.stderr())
endif
# Programs contain Lua, so its licence goes with them.
if alone
  install_data(lua_directory / 'COPYRIGHT', rename: 'copyright.lua',
               install_dir: get_option('datadir') / 'doc/annulus')
endif
lua_headers = ['-isystem' + lua_directory / 'src']

# Lua 5.1 expects signed integers to wrap around. Its private headers define macros with common
# names, so each file that includes them is compiled alone.
lua_core = static_library('lua_core', 'core.cc', '../../replayed/level2_vm_prices.cc', kwargs: library + {
  'override_options': ['unity=off'],
  'cpp_args': library_args + exact_arithmetic + lua_headers +
              ['-fwrapv', '-fno-strict-aliasing']})
