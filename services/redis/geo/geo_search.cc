// The geo commands that find the places in a circle or a box. Without ASC, DESC or COUNT the places
// come in the order of their scores.
#include <algorithm>
#include <array>
#include <string>
#include <vector>

#include "services/kv/work_meter.h"
#include "services/redis/families.h"
#include "services/redis/geo/geo_calls.h"
#include "services/redis/sorted_sets/sorted_set_calls.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// The first argument of GEORADIUSBYMEMBER that can be an option.
constexpr std::size_t kFirstRadiusOption = 5;

enum class GeoSyntax : std::uint8_t { kRadius, kRadiusByMember, kSearch };
enum class GeoOrder : std::uint8_t { kAny, kNearestFirst, kFarthestFirst };

struct GeoQuery {
  GeoArea area;
  double unit_meters = 1;
  GeoOrder order = GeoOrder::kAny;
  std::int64_t count = 0;  // 0: all
  bool takes_any = false;
  bool with_distances = false;
  bool with_scores = false;
  bool with_points = false;
  std::size_t target = 0;  // the argument with the key for the result, if any
  bool stores_distances = false;
};

/// Each method that returns false has replied with an error.
class GeoQueryParser {
 public:
  GeoQueryParser(Call& call, const SortedSet& set, GeoSyntax syntax, GeoQuery& query)
      : call_(call), set_(set), syntax_(syntax), query_(query) {}

  /// Reads what follows the source key.
  bool parse(std::size_t source) {
    next_ = source + 1;
    if (syntax_ == GeoSyntax::kRadius && !(parse_point() && parse_radius())) return false;
    if (syntax_ == GeoSyntax::kRadiusByMember) {
      if (set_.empty()) {
        next_ = kFirstRadiusOption;  // Redis checks neither the radius nor its unit then.
      } else if (!parse_member() || !parse_radius()) {
        return false;
      }
    }
    while (next_ < call_.size()) {
      if (!parse_option()) return false;
    }
    return check_combination();
  }

 private:
  bool fail(std::string_view error) {
    call_.error(error);
    return false;
  }

  /// Moves behind the next argument if it is this word, and enough others follow it.
  bool take(std::string_view word, std::size_t values = 0) {
    if (!call_.is(next_, word) || next_ + values >= call_.size()) return false;
    ++next_;
    return true;
  }

  bool parse_option() {
    const bool is_search = syntax_ == GeoSyntax::kSearch;
    const bool writes = call_.command().has(kWrites);
    if (take("count", 1)) {
      if (!call_.integer(next_++, query_.count)) return false;
      return query_.count > 0 || fail("ERR COUNT must be > 0");
    }
    if (writes && !is_search && (take("store", 1) || take("storedist", 1))) {
      query_.stores_distances = call_.is(next_ - 1, "storedist");
      query_.target = next_++;
      return true;
    }
    if (is_search && !has_point_ && take("frommember", 1)) return parse_member();
    if (is_search && !has_member_ && take("fromlonlat", 2)) return parse_point();
    if (is_search && !query_.area.is_box && take("byradius", 2)) return parse_radius();
    if (is_search && !has_radius_ && take("bybox", 3)) return parse_box();
    if (take("withdist")) {
      query_.with_distances = true;
    } else if (take("withhash")) {
      query_.with_scores = true;
    } else if (take("withcoord")) {
      query_.with_points = true;
    } else if (take("any")) {
      query_.takes_any = true;
    } else if (take("asc")) {
      query_.order = GeoOrder::kNearestFirst;
    } else if (take("desc")) {
      query_.order = GeoOrder::kFarthestFirst;
    } else if (writes && is_search && take("storedist")) {
      query_.stores_distances = true;
    } else {
      return fail(kSyntaxError);
    }
    return true;
  }

  bool parse_point() {
    has_point_ = true;
    next_ += 2;
    return parse_geo_point(call_, next_ - 2, query_.area.centre);
  }

  bool parse_member() {
    has_member_ = true;
    const std::optional<double> score = set_.score_of(call_[next_++]);
    if (score) query_.area.centre = GeoPoint::from_score(*score);
    return score || set_.empty() || fail("ERR could not decode requested zset member");
  }

  bool parse_radius() {
    has_radius_ = true;
    double radius = 0;
    if (!call_.real(next_++, radius, "ERR need numeric radius")) return false;
    if (radius < 0) return fail("ERR radius cannot be negative");
    return parse_unit(radius, radius);
  }

  bool parse_box() {
    query_.area.is_box = true;
    double width = 0;
    double height = 0;
    if (!call_.real(next_++, width, "ERR need numeric width") ||
        !call_.real(next_++, height, "ERR need numeric height")) {
      return false;
    }
    if (width < 0 || height < 0) return fail("ERR height or width cannot be negative");
    return parse_unit(width / 2, height / 2);
  }

  bool parse_unit(double half_width, double half_height) {
    if (!parse_geo_unit(call_, next_++, query_.unit_meters)) return false;
    query_.area.half_width_meters = half_width * query_.unit_meters;
    query_.area.half_height_meters = half_height * query_.unit_meters;
    return true;
  }

  bool check_combination() {
    const bool is_search = syntax_ == GeoSyntax::kSearch;
    if (query_.target != 0 && (query_.with_distances || query_.with_scores || query_.with_points)) {
      return fail(std::string(is_search ? "ERR GEOSEARCHSTORE" : "ERR STORE option in GEORADIUS") +
                  " is not compatible with WITHDIST, WITHHASH and WITHCOORD options");
    }
    if (is_search && !has_member_ && !has_point_) {
      return fail("ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for " +
                  std::string(call_[0]));
    }
    if (is_search && !has_radius_ && !query_.area.is_box) {
      return fail("ERR exactly one of BYRADIUS and BYBOX can be specified for " +
                  std::string(call_[0]));
    }
    if (query_.takes_any && query_.count == 0) {
      return fail("ERR the ANY argument requires COUNT argument");
    }
    return true;
  }

  Call& call_;
  const SortedSet& set_;
  GeoSyntax syntax_;
  GeoQuery& query_;
  std::size_t next_ = 0;
  bool has_point_ = false;
  bool has_member_ = false;
  bool has_radius_ = false;
};

struct FoundPlace {
  std::uint64_t rank;
  double meters;
};

std::vector<FoundPlace> find_places(const SortedSet& set, const GeoQuery& query) {
  const std::uint64_t most =
      query.count == 0 ? UINT64_MAX : static_cast<std::uint64_t>(query.count);
  std::vector<FoundPlace> places;
  for (const ScoreInterval& scores : query.area.covering_scores()) {
    for (std::uint64_t rank = set.lower_bound(scores.first); rank < set.size(); ++rank) {
      const double score = set.at(rank).score;
      if (score >= scores.end || (query.takes_any && places.size() == most)) break;
      if (const auto meters = query.area.meters_if_inside(GeoPoint::from_score(score))) {
        places.push_back({rank, *meters});
      }
    }
  }
  if (query.order != GeoOrder::kAny || (query.count != 0 && !query.takes_any)) {
    const bool is_reversed = query.order == GeoOrder::kFarthestFirst;
    count_sorting(places.size());
    std::stable_sort(places.begin(), places.end(), [&](const FoundPlace& a, const FoundPlace& b) {
      return is_reversed ? a.meters > b.meters : a.meters < b.meters;
    });
  }
  if (places.size() > most) places.resize(most);
  return places;
}

void write_found_place(Output& reply, const GeoQuery& query, const ScoredMember& scored,
                       double meters) {
  const int details =
      (query.with_distances ? 1 : 0) + (query.with_scores ? 1 : 0) + (query.with_points ? 1 : 0);
  if (details != 0) reply.array(1 + details);
  reply.bulk(scored.member);
  if (query.with_distances) write_geo_distance(reply, meters / query.unit_meters);
  if (query.with_scores) reply.integer(static_cast<std::int64_t>(scored.score));
  if (query.with_points) write_geo_point(reply, GeoPoint::from_score(scored.score));
}

void search_places(Call& call, GeoSyntax syntax) {
  const bool has_target_first = syntax == GeoSyntax::kSearch && call.command().has(kWrites);
  const std::size_t source = has_target_first ? 2 : 1;
  const std::optional<SortedSet> set = open_sorted_set(call, source);
  GeoQuery query{.target = source - 1};
  if (!set || !GeoQueryParser(call, *set, syntax, query).parse(source)) return;
  const std::vector<FoundPlace> places = find_places(*set, query);
  if (query.target == 0) {
    call.reply().array(places.size());
    for (std::size_t i = 0; i < places.size() && !call.reply().overflowed(); ++i) {
      write_found_place(call.reply(), query, set->at(places[i].rank), places[i].meters);
    }
    return;
  }
  std::vector<CopiedMember> members;
  for (const FoundPlace& place : places) {
    const ScoredMember scored = set->at(place.rank);
    members.push_back({query.stores_distances ? place.meters / query.unit_meters : scored.score,
                       std::string(scored.member)});
  }
  sort_members(members);
  store_members(call, query.target, members);
}

void georadius(Call& call) { search_places(call, GeoSyntax::kRadius); }
void georadiusbymember(Call& call) { search_places(call, GeoSyntax::kRadiusByMember); }
void geosearch(Call& call) { search_places(call, GeoSyntax::kSearch); }

/// The argument with the key of the last STORE or STOREDIST option, or 0.
std::size_t radius_target(Arguments arguments) {
  std::size_t target = 0;
  for (std::size_t i = kFirstRadiusOption; i + 1 < arguments.size(); ++i) {
    if (equals_ignoring_case(arguments[i], "store") ||
        equals_ignoring_case(arguments[i], "storedist")) {
      target = ++i;
    }
  }
  return target;
}

std::uint32_t radius_growth(Arguments arguments) {
  return radius_target(arguments) != 0 ? kUnboundedGrowth : 0;
}

void radius_keys(Arguments arguments, std::vector<Key>& keys) {
  keys.emplace_back(arguments[1]);
  if (const std::size_t target = radius_target(arguments)) keys.emplace_back(arguments[target]);
}

// clang-format off
constexpr auto kGeoSearchCommands = std::to_array<CommandInfo>({
    {"geosearch", -7, kReads, kFirstKey, geosearch, "6.2.0", "geo",
     "List the places in a circle or a box"},
    {"geosearchstore", -8, kWrites | kDenyOom | kStoresInFirstKey, kFirstTwoKeys, geosearch,
     "6.2.0", "geo", "Store the places in a circle or a box", unbounded_growth},
    {"georadius", -6, kWrites | kDenyOom | kStoresInLastKey, kFirstKey, georadius, "3.2.0", "geo",
     "List or store the places near a point", radius_growth, radius_keys},
    {"georadius_ro", -6, kReads, kFirstKey, georadius, "3.2.10", "geo",
     "List the places near a point"},
    {"georadiusbymember", -5, kWrites | kDenyOom | kStoresInLastKey, kFirstKey, georadiusbymember,
     "3.2.0", "geo", "List or store the places near another one", radius_growth, radius_keys},
    {"georadiusbymember_ro", -5, kReads, kFirstKey, georadiusbymember, "3.2.10", "geo",
     "List the places near another one"},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> geo_search_commands() { return kGeoSearchCommands; }

}  // namespace annulus::statemachine::kv::redis
