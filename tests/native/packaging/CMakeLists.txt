# A consumer of an installed klog. ROOT is klog's source directory.
cmake_minimum_required(VERSION 3.16)
project(consumer LANGUAGES C CXX)

find_package(klog ${WANTED} REQUIRED)

add_executable(shared ${ROOT}/examples/quickstart.c)
target_link_libraries(shared PRIVATE klog::klog)

add_executable(static ${ROOT}/examples/quickstart.c)
target_link_libraries(static PRIVATE klog::klog_static)

add_executable(cpp ${ROOT}/tests/cpp/everything.cpp)
target_link_libraries(cpp PRIVATE klog::cpp)
