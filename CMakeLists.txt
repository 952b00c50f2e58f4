# For add_subdirectory and FetchContent: builds the library with cargo, and defines the targets of find_package(klog).
cmake_minimum_required(VERSION 3.16...3.31)
project(klog LANGUAGES C)

if(WIN32)
    message(FATAL_ERROR "klog supports Linux and macOS. On Windows, build and run it in WSL 2.")
elseif(CMAKE_CROSSCOMPILING)
    message(FATAL_ERROR "To cross-compile, use find_package(klog) with an archive from `make dist`.")
endif()
find_program(KLOG_CARGO cargo PATHS "$ENV{HOME}/.cargo/bin")
if(NOT KLOG_CARGO)
    message(FATAL_ERROR "cargo was not found. Install Rust, or use find_package(klog) with a release archive.")
endif()
set(KLOG_PROFILE release CACHE STRING "The cargo profile of klog: release, quick or dev")

set(with_cc "${CMAKE_COMMAND}" -E env --unset=VERSION "CC=${CMAKE_C_COMPILER}")
if(APPLE AND CMAKE_OSX_SYSROOT)
    list(APPEND with_cc "SDKROOT=${CMAKE_OSX_SYSROOT}")
endif()
execute_process(
    COMMAND ${with_cc} root=. bash -ec ". packaging/names && fill klogConfig.cmake . lib include"
    WORKING_DIRECTORY "${PROJECT_SOURCE_DIR}" OUTPUT_FILE "${PROJECT_BINARY_DIR}/targets.cmake" RESULT_VARIABLE failed)
if(failed)
    message(FATAL_ERROR "Cannot generate klog's targets: bash returned ${failed}")
endif()
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS Cargo.toml packaging/names packaging/klogConfig.cmake.in)
include("${PROJECT_BINARY_DIR}/targets.cmake")
set_target_properties(klog::klog klog::klog_static klog::cpp PROPERTIES
    IMPORTED_GLOBAL TRUE
    INTERFACE_INCLUDE_DIRECTORIES "${PROJECT_SOURCE_DIR}/include;${PROJECT_SOURCE_DIR}/bindings/cpp")
get_target_property(shared klog::klog IMPORTED_LOCATION)
get_target_property(static klog::klog_static IMPORTED_LOCATION)

string(REGEX REPLACE "^dev$" debug profile_dir "${KLOG_PROFILE}")
set(archive "${PROJECT_BINARY_DIR}/cargo/${profile_dir}/libklog.a")
add_custom_target(klog_cargo
    COMMAND ${with_cc} "CARGO=${KLOG_CARGO}" "KLOG_PROFILE=${KLOG_PROFILE}"
        "${PROJECT_SOURCE_DIR}/packaging/build" --locked --target-dir "${PROJECT_BINARY_DIR}/cargo"
    BYPRODUCTS "${archive}" USES_TERMINAL VERBATIM)
add_custom_command(OUTPUT "${shared}" "${static}"
    COMMAND ${with_cc} "${PROJECT_SOURCE_DIR}/packaging/libraries" "${archive}" "${PROJECT_BINARY_DIR}/lib"
    DEPENDS klog_cargo "${archive}" packaging/libraries packaging/klog.map VERBATIM)
add_custom_target(klog_libraries ALL DEPENDS "${shared}" "${static}")
add_dependencies(klog::klog klog_libraries)
add_dependencies(klog::klog_static klog_libraries)

# install(TARGETS) does not take imported targets, so a project cannot easily install the library that its programs load.
option(KLOG_INSTALL "Install klog's shared library with the project" ON)
if(KLOG_INSTALL)
    get_target_property(soname klog::klog IMPORTED_SONAME)
    get_filename_component(soname "${soname}" NAME)
    install(PROGRAMS "${shared}" "${PROJECT_BINARY_DIR}/lib/${soname}" "${PROJECT_BINARY_DIR}/lib/libklog${CMAKE_SHARED_LIBRARY_SUFFIX}" TYPE LIB)
    install(FILES "${shared}.debug" TYPE LIB OPTIONAL)
endif()
