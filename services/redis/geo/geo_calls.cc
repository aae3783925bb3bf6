#include "services/redis/geo/geo_calls.h"

#include <array>
#include <charconv>
#include <utility>

namespace annulus::statemachine::kv::redis {
namespace {

std::string with_decimals(double value, int decimals) {
  std::array<char, 320> room;  // The largest double has 309 digits.
  return {room.data(),
          std::to_chars(room.begin(), room.end(), value, std::chars_format::fixed, decimals).ptr};
}

}  // namespace

bool parse_geo_point(Call& call, std::size_t index, GeoPoint& point) {
  if (!call.real(index, point.longitude) || !call.real(index + 1, point.latitude)) return false;
  if (point.is_valid()) return true;
  call.error("ERR invalid longitude,latitude pair " + with_decimals(point.longitude, 6) + "," +
             with_decimals(point.latitude, 6));
  return false;
}

bool parse_geo_unit(Call& call, std::size_t index, double& unit_meters) {
  constexpr std::array<std::pair<std::string_view, double>, 4> kUnits{
      {{"m", 1}, {"km", 1'000}, {"ft", 0.3048}, {"mi", 1'609.34}}};
  for (const auto& [name, meters] : kUnits) {
    unit_meters = meters;
    if (call.is(index, name)) return true;
  }
  call.error("ERR unsupported unit provided. please use M, KM, FT, MI");
  return false;
}

void write_geo_point(Output& reply, const GeoPoint& point) {
  reply.array(2);
  for (const double degrees : {point.longitude, point.latitude}) {
    const std::string text = format_long_double(degrees);
    reply.resp3() ? reply.raw("," + text + "\r\n") : reply.bulk(text);
  }
}

void write_geo_distance(Output& reply, double distance) { reply.bulk(with_decimals(distance, 4)); }

}  // namespace annulus::statemachine::kv::redis
