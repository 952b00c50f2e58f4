# A consumer of klog. ROOT is klog's source directory.
cmake_minimum_required(VERSION 3.16)
project(consumer LANGUAGES C CXX)

if(GIT_URL)
    include(FetchContent)
    FetchContent_Declare(klog GIT_REPOSITORY ${GIT_URL} GIT_TAG main)
    FetchContent_MakeAvailable(klog)
elseif(SUBDIRECTORY)
    add_subdirectory(${SUBDIRECTORY} _deps/klog-build)
else()
    find_package(klog ${WANTED} REQUIRED)
endif()

set(CMAKE_INSTALL_RPATH "$ORIGIN/../lib")

add_executable(shared ${ROOT}/examples/quickstart.c)
target_link_libraries(shared PRIVATE klog::klog)

add_executable(static ${ROOT}/examples/quickstart.c)
target_link_libraries(static PRIVATE klog::klog_static)

add_executable(cpp ${ROOT}/tests/cpp/everything.cpp)
target_link_libraries(cpp PRIVATE klog::cpp)

install(TARGETS shared cpp)
