#include "proxy/features/tracking/tracking_commands.h"

#include <algorithm>
#include <array>
#include <utility>

namespace annulus::proxy {
namespace {

constexpr std::size_t kPrefixesMax = 256;

const TrackingOptions& options_of(const Connection& connection) {
  static const TrackingOptions kOff;
  return connection.tracker != nullptr ? connection.tracker->options : kOff;
}

std::string_view read_options(redis::Arguments words, TrackingOptions& options) {
  for (std::size_t i = 0; i < words.size(); ++i) {
    const auto is = [word = words[i]](const char* name) {
      return equals_ignoring_case(word, name);
    };
    if (is("REDIRECT") && i + 1 < words.size()) {
      if (options.redirect) return "ERR A client can only redirect to a single other client";
      if (!parse_integer(words[++i], options.redirect.emplace())) return redis::kNotInteger;
    } else if (is("PREFIX") && i + 1 < words.size()) {
      options.prefixes.emplace_back(words[++i]);
    } else if (is("BCAST")) {
      options.broadcasts = true;
    } else if (is("OPTIN")) {
      options.opts_in = true;
    } else if (is("OPTOUT")) {
      options.opts_out = true;
    } else if (is("NOLOOP")) {
      options.skips_own_writes = true;
    } else {
      return redis::kSyntaxError;
    }
  }
  return {};
}

std::string check_modes(const TrackingOptions& wanted, const TrackingOptions& old) {
  const auto cannot_switch = [](const std::string& what) {
    return "ERR You can't switch " + what +
           " before disabling tracking for this client, and then re-enabling it with a different "
           "mode.";
  };
  if (!wanted.broadcasts && !wanted.prefixes.empty()) {
    return "ERR PREFIX option requires BCAST mode to be enabled";
  }
  if (old.is_on && old.broadcasts != wanted.broadcasts) return cannot_switch("BCAST mode on/off");
  if (wanted.broadcasts && (wanted.opts_in || wanted.opts_out)) {
    return "ERR OPTIN and OPTOUT are not compatible with BCAST";
  }
  if (wanted.opts_in && wanted.opts_out) {
    return "ERR You can't specify both OPTIN mode and OPTOUT mode";
  }
  const bool reverses = (wanted.opts_in && old.opts_out) || (wanted.opts_out && old.opts_in);
  return reverses ? cannot_switch("OPTIN/OPTOUT mode") : "";
}

std::string find_overlap(const std::string& prefix, std::span<const std::string> others,
                         const char* kind) {
  const auto other = std::ranges::find_if(others, [&prefix](const std::string& each) {
    return prefix.starts_with(each) || each.starts_with(prefix);
  });
  if (other == others.end()) return {};
  return "ERR Prefix '" + prefix + "' overlaps with " + kind + " prefix '" + *other +
         "'. Prefixes for a single client must not overlap.";
}

std::string check_prefixes(std::span<const std::string> added, std::span<const std::string> old) {
  static_assert(kPrefixesMax == 256 && statemachine::kv::kKeyBytesMax == 1'024);
  const auto is_long = [](const std::string& prefix) {
    return prefix.size() > statemachine::kv::kKeyBytesMax;
  };
  if (added.size() + old.size() > kPrefixesMax || std::ranges::any_of(added, is_long)) {
    return "ERR a client may track 256 prefixes of 1024 bytes each; use fewer and shorter ones";
  }
  std::string error;
  for (std::size_t i = 0; i < added.size() && error.empty(); ++i) {
    error = find_overlap(added[i], old, "an existing");
    if (error.empty()) error = find_overlap(added[i], added.subspan(i + 1), "another provided");
  }
  return error;
}

void write_tracking_info(const Connection& connection, RespWriter& writer) {
  using Flag = std::pair<std::string_view, bool>;
  const TrackingOptions& options = options_of(connection);
  const Tracker* const tracker = connection.tracker.get();
  const bool is_exception = tracker != nullptr && tracker->is_exception;
  const std::array flags{
      Flag{options.is_on ? "on" : "off", true},
      Flag{"bcast", options.broadcasts},
      Flag{"optin", options.opts_in},
      Flag{"optout", options.opts_out},
      Flag{options.opts_in ? "caching-yes" : "caching-no", is_exception},
      Flag{"noloop", options.skips_own_writes},
      Flag{"broken_redirect", tracker != nullptr && tracker->is_redirect_broken}};
  writer.map(3);
  writer.bulk("flags");
  writer.set(static_cast<std::uint64_t>(std::ranges::count(flags, true, &Flag::second)));
  for (const auto& [name, is_set] : flags) {
    if (is_set) writer.bulk(name);
  }
  writer.bulk("redirect");
  writer.integer(redirect_of(connection));
  writer.bulk("prefixes");
  writer.array(options.prefixes.size());
  for (const std::string& prefix : options.prefixes) writer.bulk(prefix);
}

}  // namespace

std::string parse_tracking_options(redis::Arguments arguments, const Connection& connection,
                                   TrackingOptions& options) {
  std::string error(read_options(arguments.subspan(3), options));
  if (!error.empty() || equals_ignoring_case(arguments[2], "OFF")) return error;
  options.is_on = equals_ignoring_case(arguments[2], "ON");
  if (!options.is_on) return std::string(redis::kSyntaxError);
  const TrackingOptions& old = options_of(connection);
  error = check_modes(options, old);
  if (error.empty()) error = check_prefixes(options.prefixes, old.prefixes);
  if (!error.empty()) return error;
  if (options.broadcasts && options.prefixes.empty()) options.prefixes.emplace_back();
  options.prefixes.insert(options.prefixes.end(), old.prefixes.begin(), old.prefixes.end());
  std::ranges::sort(options.prefixes);
  options.prefixes.erase(std::unique(options.prefixes.begin(), options.prefixes.end()),
                         options.prefixes.end());
  return {};
}

std::string_view objection_to_caching(const Connection& connection, std::string_view choice) {
  const TrackingOptions& options = options_of(connection);
  if (!options.is_on) {
    return "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN "
           "or OPTOUT mode enabled";
  }
  const bool is_yes = equals_ignoring_case(choice, "YES");
  if (!is_yes && !equals_ignoring_case(choice, "NO")) return redis::kSyntaxError;
  if (is_yes ? options.opts_in : options.opts_out) return {};
  return is_yes ? "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."
                : "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.";
}

void execute_tracking_command(const CommandInfo& command, redis::Arguments arguments,
                              Connection& connection, RespWriter& writer) {
  if (command.id == CommandId::kClientGetRedir) return writer.integer(redirect_of(connection));
  if (command.id == CommandId::kClientTrackingInfo) return write_tracking_info(connection, writer);
  if (command.id == CommandId::kClientCaching) {
    // Tracking::on_executed() applies it, since after MULTI it is answered too late for that.
    const std::string_view error = objection_to_caching(connection, arguments[2]);
    return error.empty() ? writer.ok() : writer.error(error);
  }
  CHECK(connection.is_sentinel);
  auto tracker = std::make_shared<Tracker>();
  const std::string error = parse_tracking_options(arguments, connection, tracker->options);
  if (!error.empty()) return writer.error(error);
  connection.tracker = tracker->options.is_on ? tracker : nullptr;
  writer.ok();
}

}  // namespace annulus::proxy
