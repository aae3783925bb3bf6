// The workloads of `annulus bench cluster`, which resemble what applications send to Redis.
#pragma once

#include <array>

#include "perf/bench/load/checked_commands.h"

namespace annulus::bench {

// clang-format off
inline constexpr auto kClientWorkloads = std::to_array<ClientWorkload>({
    {.name = "get-one", .label = "GET, one connection", .connections = 1, .read_percent = 100},
    {.name = "get-beside-writers", .label = "GET, one connection beside two writers",
     .connections = 1, .read_percent = 100, .background_writers = 2},
    {.name = "get", .label = "GET, 50 connections", .read_percent = 100},
    {.name = "get-pipelined", .label = "GET, pipelined", .pipeline = 50, .read_percent = 100},
    {.name = "mixed", .label = "90 % GET, 500 connections", .connections = 500, .read_percent = 90},
    {.name = "mixed-pipelined", .label = "90 % GET, pipelined", .pipeline = 50, .read_percent = 90},
    {.name = "mixed-shared", .label = "50 % GET, hot keys, shared connection",
     .connections = 1, .pipeline = 1'000, .read_percent = 50, .has_hot_keys = true},
    {.name = "set-one", .label = "SET, one connection", .connections = 1},
    {.name = "set", .label = "SET, 50 connections"},
    {.name = "set-pipelined", .label = "SET, pipelined", .pipeline = 50},
    {.name = "set-events", .label = "SET, pipelined, expiry events enabled",
     .pipeline = 50, .keyspace_events = "Ex"},
    {.name = "set-4k", .label = "SET of 4 KB",
     .connections = 20, .value_bytes = 4'000, .keys_max = 10'000},
    {.name = "set-100k", .label = "SET of 100 KB",
     .connections = 20, .value_bytes = 100'000, .keys_max = 400},
    {.name = "get-100k", .label = "GET of 100 KB",
     .connections = 20, .read_percent = 100, .value_bytes = 100'000, .keys_max = 400},
    {.name = "limiter", .label = "Script of a rate limiter, pipelined",
     .family = CommandFamily::kRateLimiter, .pipeline = 16},
    {.name = "jobs", .label = "Script of a job queue, pipelined",
     .family = CommandFamily::kJobQueue, .pipeline = 16, .value_bytes = 200, .keys_max = 64},
    {.name = "zadd", .label = "ZADD to one sorted set, pipelined",
     .family = CommandFamily::kSortedSet, .pipeline = 16},
});
// clang-format on

}  // namespace annulus::bench
