# find_package(annulus) gives the target annulus::annulus. What it is made of stands in the
# pkg-config file that is installed beside this. Set ANNULUS_JEMALLOC to OFF before that call to
# keep the C library's allocator, or to link another.
include(CMakeFindDependencyMacro)
find_dependency(PkgConfig)
set(annulus_pkg_config_path "$ENV{PKG_CONFIG_PATH}")
get_filename_component(annulus_libdir "${CMAKE_CURRENT_LIST_DIR}/../.." ABSOLUTE)
set(ENV{PKG_CONFIG_PATH} "${annulus_libdir}/pkgconfig:${annulus_pkg_config_path}")
pkg_check_modules(annulus REQUIRED IMPORTED_TARGET GLOBAL annulus)
set(ENV{PKG_CONFIG_PATH} "${annulus_pkg_config_path}")
if(DEFINED ANNULUS_JEMALLOC AND NOT ANNULUS_JEMALLOC)
  get_target_property(annulus_libraries PkgConfig::annulus INTERFACE_LINK_LIBRARIES)
  list(FILTER annulus_libraries EXCLUDE REGEX "jemalloc[^/]*$")
  set_property(TARGET PkgConfig::annulus PROPERTY INTERFACE_LINK_LIBRARIES "${annulus_libraries}")
endif()
target_compile_features(PkgConfig::annulus INTERFACE cxx_std_20)
if(NOT TARGET annulus::annulus)
  add_library(annulus::annulus ALIAS PkgConfig::annulus)
endif()
