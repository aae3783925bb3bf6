#include "tools/cli/replay/moment.h"

#include <regex.h>

#include <cctype>
#include <charconv>
#include <ctime>
#include <map>
#include <optional>
#include <vector>

#include "recovery/archive/archive_log.h"

namespace annulus::tools {
namespace {

/// Returns the match and its groups, or nothing. <regex> would add seconds to the build.
std::vector<std::string> regex_groups(const std::string& text, const char* pattern) {
  regex_t compiled;
  const int failure = regcomp(&compiled, pattern, REG_EXTENDED);
  CHECK(failure == 0);
  std::vector<regmatch_t> matches(compiled.re_nsub + 1);
  if (regexec(&compiled, text.c_str(), matches.size(), matches.data(), 0) != 0) matches.clear();
  regfree(&compiled);
  std::vector<std::string> groups;
  groups.reserve(matches.size());
  for (const regmatch_t& each : matches) {
    groups.push_back(
        each.rm_so < 0 ? "" : std::string(text.begin() + each.rm_so, text.begin() + each.rm_eo));
  }
  return groups;
}

std::int64_t digits_value(const std::string& digits) { return std::stoll("0" + digits); }
std::int64_t fraction_us(const std::string& digits) {
  return digits_value((digits + "000000").substr(0, 6));
}

std::optional<std::int64_t> zone_seconds(const std::string& zone) {
  // Names with several meanings are left out, such as BST, CST, IST and PST.
  static const std::map<std::string, std::int64_t> kHours{
      {"Z", 0},    {"UT", 0},   {"UTC", 0},  {"GMT", 0},  {"WET", 0},
      {"WEST", 1}, {"CET", 1},  {"CEST", 2}, {"EET", 2},  {"EEST", 3},
      {"JST", 9},  {"EDT", -4}, {"EST", -5}, {"MDT", -6}, {"PDT", -7}};
  if (kHours.contains(zone)) return kHours.at(zone) * 3'600;
  const auto parts = regex_groups(
      zone, R"(^(UTC|GMT)?([+-])(0[0-9]|1[0-4])(:?([0-5][0-9]))?( [A-Z]{3,5}| \(.*\))?$)");
  // POSIX takes "UTC+02" for a zone in the west, and most people for one in the east.
  if (parts.empty() || (!parts[1].empty() && parts[5].empty())) return std::nullopt;
  return (parts[2] == "-" ? -60 : 60) * (digits_value(parts[3]) * 60 + digits_value(parts[5]));
}

std::optional<std::int64_t> date_seconds(std::string date) {
  std::erase(date, ',');
  std::tm named{};
  const char* const after_weekday = strptime(date.c_str(), "%a", &named);
  for (const char* const form :
       {" %Y-%m-%d ", " %Y/%m/%d ", " %b %d %Y ", " %d %b %Y ", " %d/%b/%Y ", " %d-%b-%Y "}) {
    std::tm parts{};
    const char* const rest =
        strptime(after_weekday != nullptr ? after_weekday : date.c_str(), form, &parts);
    if (rest == nullptr || *rest != '\0' || parts.tm_year < 70) continue;
    const int day = parts.tm_mday;
    const std::int64_t seconds = timegm(&parts);
    // timegm() moves a day that its month does not have into the next month.
    if (parts.tm_mday == day && (after_weekday == nullptr || parts.tm_wday == named.tm_wday)) {
      return seconds;
    }
  }
  return std::nullopt;
}

std::optional<std::int64_t> calendar_time_us(std::string text) {
  // The basic form of ISO 8601 lacks separators, and web servers put a colon after the date.
  if (const auto p = regex_groups(text, "^([0-9]{4})(..)(..)T([0-9]{2})([0-9]{2})([0-9]{2})?(.*)");
      !p.empty()) {
    text = p[1] + "-" + p[2] + "-" + p[3] + " " + p[4] + ":" + p[5] + (p[6].empty() ? "" : ":") +
           p[6] + p[7];
  }
  if (const auto p = regex_groups(text, "^(.*/[0-9]{4}):(.*)"); !p.empty()) {
    text = p[1] + " " + p[2];
  }
  const auto parts = regex_groups(
      text, "^([^:]*)[ T]([0-9]{1,2}):([0-5][0-9])(:([0-5][0-9])([.,]([0-9]+))?)? *([AP]M)? *(.*)");
  if (parts.empty()) return std::nullopt;
  std::string date = parts[1];
  std::string zone = parts[9];
  // `date` puts the year after the zone, and Git before it.
  if (const auto p = regex_groups(zone, "^(.*) ([0-9]{4})$|^([0-9]{4}) (.*)"); !p.empty()) {
    date += " " + p[2] + p[3];
    zone = p[1] + p[4];
  }
  std::int64_t hour = digits_value(parts[2]);
  const auto day = date_seconds(date);
  const auto offset = zone_seconds(zone);
  if (!day || !offset || hour > (parts[8].empty() ? 23 : 12)) return std::nullopt;
  if (!parts[8].empty()) hour = hour % 12 + (parts[8] == "PM" ? 12 : 0);
  const std::int64_t seconds =
      *day - *offset + hour * 3'600 + digits_value(parts[3]) * 60 + digits_value(parts[5]);
  return seconds * 1'000'000 + fraction_us(parts[7]);
}

}  // namespace

Result<std::int64_t> parse_time_us(const std::string& text) {
  std::string upper = text.substr(0, text.find_last_not_of(" \t\r\n") + 1);
  upper.erase(0, upper.find_first_not_of(" \t"));
  for (char& each : upper) each = static_cast<char>(std::toupper(static_cast<unsigned char>(each)));
  // Ten digits that begin with 20 could also be a date with an hour, so they need the "@".
  const auto unix_time =
      regex_groups(upper, "^(@([0-9]{10})|(1[0-9]{9}))([.,]([0-9]+)|(([0-9]{3}){0,3}))$");
  if (!unix_time.empty()) {
    return digits_value(unix_time[2] + unix_time[3]) * 1'000'000 +
           fraction_us(unix_time[5] + unix_time[6]);
  }
  if (const auto time_us = calendar_time_us(upper); time_us && *time_us >= 0) return *time_us;
  return Error{"'" + text +
               "' is not a time with a zone; write it as 2030-01-01T12:00:00Z, "
               "'2030-01-01 13:00:00.250 +01:00' or @1893499200"};
}

Result<Moment> Moment::before_command(const std::string& text) {
  const char* const end = text.data() + text.size();
  std::uint64_t number = 0;
  Moment moment;
  const char* const dot = std::from_chars(text.data(), end, number).ptr;
  if (dot != end) std::from_chars(dot + 1, end, moment.command);
  moment.instance = consensus::Instance{number};
  if (position_text(moment.instance, moment.command) == text && moment != Moment{}) return moment;
  return Error{"'" + text +
               "' is not the position of a command; take one such as 1234.5 from `backup find`"};
}

std::string position_text(consensus::Instance instance, std::uint32_t command) {
  return std::to_string(raw(instance)) + "." + std::to_string(command);
}

std::string restorable_text(consensus::Instance last, std::int64_t time_us) {
  return recovery::utc_text(time_us) + " (--before " + position_text(last + 1, 0) + ")";
}

}  // namespace annulus::tools
