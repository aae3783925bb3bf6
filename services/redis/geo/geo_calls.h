// How the geo commands read and write points and distances.
#pragma once

#include "services/redis/call.h"
#include "services/redis/geo/geo_point.h"

namespace annulus::statemachine::kv::redis {

// Each of these replies with an error if it returns false.
/// Reads a longitude and a latitude.
bool parse_geo_point(Call& call, std::size_t index, GeoPoint& point);
bool parse_geo_unit(Call& call, std::size_t index, double& unit_meters);

void write_geo_point(Output& reply, const GeoPoint& point);
void write_geo_distance(Output& reply, double distance);

}  // namespace annulus::statemachine::kv::redis
