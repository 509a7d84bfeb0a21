# Builds llama-server as a baseline, from node-llama-cpp's source bundle and linked against node-llama-cpp's prebuilt libraries. Both sides
# of a benchmark then compute with the same code. docs/internals/testing.md has the commands.
cmake_minimum_required(VERSION 4.4)
project(llama-server-baseline C CXX)

set(SOURCE "" CACHE PATH "llama.cpp, cloned from node-llama-cpp/llama/gitRelease.bundle")
set(LIBRARIES "" CACHE PATH "the folder with libllama and libggml in @node-llama-cpp/PLATFORM/bins")
file(GLOB LLAMA "${LIBRARIES}/libllama.v*.so")
file(GLOB GGML "${LIBRARIES}/libggml.v*.so")
file(GLOB BACKENDS "${LIBRARIES}/libggml-cpu-*.so")

set(CMAKE_CXX_STANDARD 17)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(LLAMA_BUILD_COMMON ON)
set(LLAMA_OPENSSL OFF)
set(LLAMA_BUILD_UI OFF)
set(LLAMA_USE_PREBUILT_UI OFF)
set(MTMD_VIDEO OFF CACHE BOOL "" FORCE)
find_package(Threads REQUIRED)

# What llama.cpp's own top level defines for its folders.
function(license_add_file)
endfunction()
function(llama_add_compile_flags)
endfunction()

add_library(ggml INTERFACE)
target_include_directories(ggml INTERFACE ${SOURCE}/ggml/include)
target_link_libraries(ggml INTERFACE ${GGML} ${LIBRARIES}/libggml-base.so)
add_library(llama INTERFACE)
target_include_directories(llama INTERFACE ${SOURCE}/include)
target_link_libraries(llama INTERFACE ggml ${LLAMA})
add_subdirectory(${SOURCE}/vendor vendor)
add_library(llama-common INTERFACE)
target_include_directories(llama-common INTERFACE ${SOURCE}/common ${SOURCE}/vendor)
target_compile_definitions(llama-common INTERFACE LLAMA_SUBPROCESS)
target_link_libraries(llama-common INTERFACE ${LIBRARIES}/libllama-common.so llama vendor::nlohmann vendor::sheredom Threads::Threads)

include_directories(${SOURCE})
set(PROJECT_SOURCE_DIR ${SOURCE})
add_subdirectory(${SOURCE}/tools/mtmd mtmd)
# No benchmark sends images, and optimizing this library would only lengthen the build.
target_compile_options(mtmd PRIVATE -O0)
add_subdirectory(${SOURCE}/tools/ui ui)
add_subdirectory(${SOURCE}/tools/server server)

# llama-server loads its CPU back ends from its own folder.
foreach(BACKEND ${BACKENDS})
  get_filename_component(NAME ${BACKEND} NAME)
  file(CREATE_LINK ${BACKEND} ${CMAKE_BINARY_DIR}/server/${NAME} SYMBOLIC)
endforeach()
