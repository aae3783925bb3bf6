# find_package(annulus) gives the target annulus::annulus. What it is made of stands in the
# pkg-config file that is installed beside this. Set ANNULUS_JEMALLOC to OFF before that call to
# keep the C library's allocator, or to link another.
if(CMAKE_VERSION VERSION_LESS 4.4)
  set(annulus_FOUND FALSE)
  set(annulus_NOT_FOUND_MESSAGE "Annulus needs CMake 4.4, but this is CMake ${CMAKE_VERSION}.")
  return()
endif()
cmake_policy(VERSION 4.4)
include(CMakeFindDependencyMacro)
find_dependency(PkgConfig)

block(SCOPE_FOR VARIABLES)
  cmake_path(SET directory NORMALIZE "${CMAKE_CURRENT_LIST_DIR}/../../pkgconfig")
  set(search_path "$ENV{PKG_CONFIG_PATH}")
  set(ENV{PKG_CONFIG_PATH} "${directory}:${search_path}")
  pkg_check_modules(annulus REQUIRED IMPORTED_TARGET GLOBAL annulus)
  set(ENV{PKG_CONFIG_PATH} "${search_path}")
  if(DEFINED ANNULUS_JEMALLOC AND NOT ANNULUS_JEMALLOC)
    get_target_property(libraries PkgConfig::annulus INTERFACE_LINK_LIBRARIES)
    list(FILTER libraries EXCLUDE REGEX "jemalloc[^/]*$")
    set_property(TARGET PkgConfig::annulus PROPERTY INTERFACE_LINK_LIBRARIES "${libraries}")
  endif()
endblock()

# The library is C++23, but its headers need only C++20.
target_compile_features(PkgConfig::annulus INTERFACE cxx_std_20)
if(NOT TARGET annulus::annulus)
  add_library(annulus::annulus ALIAS PkgConfig::annulus)
endif()
