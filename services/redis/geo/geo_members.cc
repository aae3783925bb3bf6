// The geo commands that add places to a sorted set, or look at given ones.
#include <array>
#include <vector>

#include "services/redis/families.h"
#include "services/redis/geo/geo_calls.h"
#include "services/redis/sorted_sets/sorted_set_calls.h"

namespace annulus::statemachine::kv::redis {
namespace {

struct GeoaddOptions {
  bool only_new = false;
  bool only_existing = false;
  bool counts_changes = false;
  std::size_t first_place = 2;

  explicit GeoaddOptions(Arguments arguments) {
    for (; first_place < arguments.size(); ++first_place) {
      const std::string_view word = arguments[first_place];
      if (equals_ignoring_case(word, "nx")) {
        only_new = true;
      } else if (equals_ignoring_case(word, "xx")) {
        only_existing = true;
      } else if (equals_ignoring_case(word, "ch")) {
        counts_changes = true;
      } else {
        break;
      }
    }
  }
};

void geoadd(Call& call) {
  const GeoaddOptions options(call.arguments());
  const std::size_t rest = call.size() - options.first_place;
  if (rest == 0 || rest % 3 != 0 || (options.only_new && options.only_existing)) {
    return call.error(kSyntaxError);
  }
  std::vector<ScoredMember> places;
  for (std::size_t i = options.first_place; i < call.size(); i += 3) {
    GeoPoint point;
    if (!parse_geo_point(call, i, point)) return;
    places.push_back({call[i + 2], point.score()});
  }
  std::optional<SortedSet> set = open_sorted_set(call, 1);
  if (!set) return;
  std::uint64_t counted = 0;
  bool has_changed = false;
  for (const auto& [member, score] : places) {
    const std::optional<double> old = set->score_of(member);
    if (old == score || (old ? options.only_new : options.only_existing)) continue;
    if (set->put(member, score) || options.counts_changes) ++counted;
    has_changed = true;
  }
  if (has_changed) call.notify(kSortedSetEvents, "zadd", call[1]);
  call.reply().count(counted);
}

std::uint32_t geoadd_growth(Arguments arguments) {
  return growth_of_puts(arguments, GeoaddOptions(arguments).first_place + 2, 3);
}

void write_places(Call& call, bool as_geohashes) {
  const std::optional<SortedSet> set = open_sorted_set(call, 1);
  if (!set) return;
  Output& reply = call.reply();
  reply.array(call.size() - 2);
  for (std::size_t i = 2; i < call.size() && !reply.overflowed(); ++i) {
    const std::optional<double> score = set->score_of(call[i]);
    if (as_geohashes) {
      score ? reply.bulk(GeoPoint::from_score(*score).geohash()) : reply.null();
    } else {
      score ? write_geo_point(reply, GeoPoint::from_score(*score)) : reply.null_array();
    }
  }
}

void geopos(Call& call) { write_places(call, false); }
void geohash(Call& call) { write_places(call, true); }

void geodist(Call& call) {
  if (call.size() > 5) return call.error(kSyntaxError);
  double unit_meters = 1;
  if (call.size() == 5 && !parse_geo_unit(call, 4, unit_meters)) return;
  const std::optional<SortedSet> set = open_sorted_set(call, 1);
  if (!set) return;
  const std::optional<double> from = set->score_of(call[2]);
  const std::optional<double> to = set->score_of(call[3]);
  if (!from || !to) return call.reply().null();
  const double meters = GeoPoint::from_score(*from).meters_to(GeoPoint::from_score(*to));
  write_geo_distance(call.reply(), meters / unit_meters);
}

// clang-format off
constexpr auto kGeoMemberCommands = std::to_array<CommandInfo>({
    {"geoadd", -5, kWrites | kDenyOom, kFirstKey, geoadd, "3.2.0", "geo",
     "Add places to a sorted set, or move them", geoadd_growth},
    {"geopos", -2, kReads, kFirstKey, geopos, "3.2.0", "geo",
     "Return the longitudes and latitudes of places"},
    {"geohash", -2, kReads, kFirstKey, geohash, "3.2.0", "geo",
     "Return the geohashes of places"},
    {"geodist", -4, kReads, kFirstKey, geodist, "3.2.0", "geo",
     "Return the distance between two places"},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> geo_member_commands() { return kGeoMemberCommands; }

}  // namespace annulus::statemachine::kv::redis
