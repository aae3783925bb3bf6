#include "services/redis/field_expiry/field_arguments.h"

#include "services/kv/kv_codec.h"
#include "services/redis/errors.h"
#include "services/redis/numbers.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::string_view kTooFewFields = "ERR wrong number of arguments";

/// Each method returns false once it has set the error.
class FieldArgumentParser {
 public:
  FieldArgumentParser(const CommandInfo& command, Arguments arguments, FieldArguments& result)
      : command_(command), arguments_(arguments), result_(result) {}

  bool read_only_fields();
  bool read_expire();
  bool read_set_or_get(bool is_set);

 private:
  using enum FieldArguments::Option;

  bool is(std::string_view word) const { return equals_ignoring_case(arguments_[at_], word); }
  /// The number of arguments behind the current one.
  std::size_t left() const { return arguments_.size() - at_ - 1; }
  bool fail(std::string_view error) {
    result_.error = error;
    return false;
  }
  bool fail_as_unknown();
  bool read_count(std::size_t& count, std::string_view error);
  bool read_fields(std::size_t words_per_field, std::string_view count_error);
  bool read_time(bool is_in_seconds, bool is_absolute);
  bool read_option_of_set_or_get(bool is_set);

  const CommandInfo& command_;
  Arguments arguments_;
  FieldArguments& result_;
  std::size_t at_ = 2;
};

bool FieldArgumentParser::fail_as_unknown() {
  constexpr std::size_t kShownBytesMax = 128;
  const std::string_view word = arguments_[at_].substr(0, kShownBytesMax);
  return fail(std::string("ERR unknown argument: ").append(word.substr(0, word.find('\0'))));
}

bool FieldArgumentParser::read_count(std::size_t& count, std::string_view error) {
  std::int64_t number = 0;
  if (!parse_integer(arguments_[++at_], number) || number < 1) return fail(error);
  count = static_cast<std::size_t>(number);
  return true;
}

bool FieldArgumentParser::read_fields(std::size_t words_per_field, std::string_view count_error) {
  if (!result_.fields.empty()) return fail("ERR FIELDS keyword specified multiple times");
  if (left() == 0) {
    return fail(std::string(kTooFewFields) + " for '" + std::string(command_.name) + "' command");
  }
  std::size_t count = 0;
  if (!read_count(count, count_error)) return false;
  if (count > INT32_MAX) return fail(count_error);
  if (count > left() / words_per_field) return fail(kTooFewFields);
  result_.fields = arguments_.subspan(at_ + 1, count * words_per_field);
  at_ += result_.fields.size();
  return true;
}

bool FieldArgumentParser::read_time(bool is_in_seconds, bool is_absolute) {
  std::int64_t time = 0;
  if (!parse_integer(arguments_[at_], time)) return fail(kNotInteger);
  if (time < 0) return fail("ERR invalid expire time, must be >= 0");
  result_.unit_ms = is_in_seconds ? 1'000 : 1;
  if (time > kTimeMax / result_.unit_ms) return fail(FieldArguments::invalid_time_error(command_));
  result_.time_index = at_;
  result_.time_ms = time * result_.unit_ms;
  result_.is_absolute = is_absolute;
  return true;
}

bool FieldArgumentParser::read_only_fields() {
  if (!is("FIELDS")) {
    return fail("ERR Mandatory argument FIELDS is missing or not at the right position");
  }
  std::size_t count = 0;
  if (!read_count(count, "ERR Number of fields must be a positive integer")) return false;
  result_.fields = arguments_.last(left());
  return count == left() ||
         fail("ERR The `numfields` parameter must match the number of arguments");
}

bool FieldArgumentParser::read_expire() {
  if (!read_time(!command_.name.starts_with("hp"), command_.name.ends_with("at"))) return false;
  while (++at_ < arguments_.size()) {
    if (is("FIELDS")) {
      if (left() < 2 && result_.fields.empty()) {
        return fail("ERR FIELDS requires at least numfields and one field argument");
      }
      if (!read_fields(1, "ERR Parameter `numFields` should be greater than 0")) return false;
      continue;
    }
    if (!is("NX") && !is("XX") && !is("GT") && !is("LT")) return fail_as_unknown();
    result_.options |= is("NX") ? kNx : is("XX") ? kXx : is("GT") ? kGt : kLt;
  }
  if (result_.fields.empty()) return fail("ERR missing FIELDS argument");
  const bool conflicts =
      (result_.has(kNx) && result_.has(kXx | kGt | kLt)) || (result_.has(kGt) && result_.has(kLt));
  return !conflicts || fail("ERR Multiple condition flags specified");
}

bool FieldArgumentParser::read_set_or_get(bool is_set) {
  for (; at_ < arguments_.size(); ++at_) {
    const bool is_read = is("FIELDS") ? read_fields(is_set ? 2 : 1, "ERR invalid number of fields")
                                      : read_option_of_set_or_get(is_set);
    if (!is_read) return false;
  }
  return !result_.fields.empty() || fail("ERR missing FIELDS argument");
}

bool FieldArgumentParser::read_option_of_set_or_get(bool is_set) {
  if (is_set && (is("FNX") || is("FXX"))) {
    if (result_.has(kFnx | kFxx)) {
      return fail("ERR Only one of FXX or FNX arguments can be specified");
    }
    result_.options |= is("FNX") ? kFnx : kFxx;
    return true;
  }
  if (is_set && (is("NX") || is("XX"))) {
    result_.options |= is("NX") ? kNx : kXx;
    return !result_.has(kNx) || !result_.has(kXx) || fail(kSyntaxError);
  }
  const std::string timeless = is_set ? "KEEPTTL" : "PERSIST";
  const bool is_in_seconds = is("EX") || is("EXAT");
  const bool is_absolute = is("EXAT") || is("PXAT");
  if (!is_in_seconds && !is_absolute && !is("PX") && !is(timeless)) return fail_as_unknown();
  if (result_.has_time() || result_.has(kKeepTtl | kPersist)) {
    return fail("ERR Only one of EX, PX, EXAT, PXAT or " + timeless +
                " arguments can be specified");
  }
  if (is(timeless)) {
    result_.options |= is_set ? kKeepTtl : kPersist;
    return true;
  }
  if (left() == 0) return fail("ERR missing expire time");
  ++at_;
  return read_time(is_in_seconds, is_absolute);
}

}  // namespace

FieldArguments FieldArguments::parse(const CommandInfo& command, Arguments arguments) {
  FieldArguments result;
  FieldArgumentParser parser(command, arguments, result);
  if (!command.has(kSetsExpiry)) {
    parser.read_only_fields();
  } else if (command.name == "hsetex" || command.name == "hgetex") {
    parser.read_set_or_get(command.name == "hsetex");
  } else {
    parser.read_expire();
  }
  return result;
}

std::string FieldArguments::invalid_time_error(const CommandInfo& command) {
  return "ERR invalid expire time in '" + std::string(command.name) + "' command";
}

}  // namespace annulus::statemachine::kv::redis
