#include "tools/cli/replay/moment.h"

#include <algorithm>
#include <charconv>
#include <ctime>

namespace annulus::tools {

Result<Moment> Moment::at_time(const std::string& text) {
  const Error malformed{"'" + text +
                        "' is not a time with a zone; write it as 2030-01-01T12:00:00Z or "
                        "2030-01-01T13:00:00.250+01:00"};
  std::string spaced = text;
  std::ranges::replace(spaced, 'T', ' ');
  std::tm parts{};
  const char* rest = strptime(spaced.c_str(), "%Y-%m-%d %H:%M:%S", &parts);
  if (rest == nullptr) return malformed;
  std::int64_t fraction_us = 0;
  if (*rest == '.') {
    ++rest;
    for (std::int64_t unit_us = 100'000; *rest >= '0' && *rest <= '9'; ++rest, unit_us /= 10) {
      fraction_us += (*rest - '0') * unit_us;
    }
  }
  std::tm zone{};
  rest = strptime(rest, "%z", &zone);
  const int day = parts.tm_mday;
  const std::int64_t seconds = timegm(&parts) - zone.tm_gmtoff;
  // timegm() moves a day that its month does not have into the next month.
  if (rest == nullptr || *rest != '\0' || parts.tm_mday != day) return malformed;
  return Moment{.time_us = seconds * 1'000'000 + fraction_us};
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

}  // namespace annulus::tools
