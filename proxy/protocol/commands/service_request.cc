#include "proxy/protocol/commands/service_request.h"

#include <algorithm>

#include "proxy/protocol/resp/resp_parser.h"
#include "services/entity/cursor_text.h"
#include "services/redis/errors.h"
#include "statemachine/entity_service.h"
#include "statemachine/quoted_arguments.h"

namespace annulus::proxy {
namespace {

namespace entity = statemachine::entity;

std::string unknown_service_error(std::span<const OwnService> services, std::string_view name) {
  std::string error = "ERR no service " + in_quotes(name) + " can be called; this cluster has";
  for (const OwnService& service : services) error.append(" ").append(in_quotes(service.name));
  return services.empty() ? error + " only built-in ones" : error;
}

bool is_one_word(std::string_view text) {
  return !text.empty() && text.find_first_of(" \t\n\v\f\r") == std::string_view::npos;
}

}  // namespace

std::string ServiceRequest::parse(std::span<const OwnService> services, const CommandInfo& command,
                                  redis::Arguments arguments) {
  *this = {};
  const std::string_view name = arguments[1];
  const auto service = std::ranges::find(services, name, &OwnService::name);
  if (service == services.end()) return unknown_service_error(services, name);
  const auto is_alike = [name](const auto& each) { return equals_ignoring_case(each.name, name); };
  if (std::ranges::count_if(services, is_alike) > 1) {
    return "ERR permissions cannot tell " + in_quotes(name) +
           " from another service, whose name differs only in case";
  }
  service_ = service->id;
  if (command.has(redis::kBlocking)) {
    if (service->has_entities) return parse_events(arguments);
    return "ERR " + in_quotes(name) + " is no entity service, so it has no events";
  }
  shape_ = ReplyShape::kService;
  if (service->quotes_arguments) {
    body_ = statemachine::quote_arguments(arguments.subspan(2));
  } else {
    words_ = arguments.subspan(2);
    const auto odd = std::ranges::find_if_not(words_, is_one_word);
    if (words_.size() > 1 && odd != words_.end()) {
      return "ERR argument " + std::to_string(odd - words_.begin() + 1) + " for " +
             in_quotes(name) +
             " is empty or has white space, so the service would misread the others; set "
             "ServiceMaker::quotes_arguments, or send the whole command as one argument";
    }
  }
  static_assert(entity::kRequestMark.find(' ') == std::string_view::npos, "it spans no two words");
  if (!entity::is_request(arguments[2])) return {};
  return "ERR the command begins with bytes that are reserved for the cluster's own requests";
}

/// SERVICE.EVENTS service entity cursor [COUNT count] [BLOCK milliseconds]
std::string ServiceRequest::parse_events(redis::Arguments arguments) {
  constexpr std::size_t kServiceNameBytesMax = statemachine::EntityService::kNameBytesMax;
  if (arguments[2].size() > kServiceNameBytesMax) {
    return "ERR the name of an entity has at most " + std::to_string(kServiceNameBytesMax) +
           " bytes";
  }
  const auto cursor = entity::parse_cursor(arguments[3]);
  if (!cursor) return std::string("ERR ").append(entity::kInvalidCursor);
  if (arguments.size() % 2 != 0) return std::string(redis::kSyntaxError);
  for (std::size_t i = 4; i < arguments.size(); i += 2) {
    std::int64_t number = 0;
    const bool is_number = parse_integer(arguments[i + 1], number);
    if (equals_ignoring_case(arguments[i], "count")) {
      if (!is_number || number < 1) return "ERR COUNT is a number of events, from 1";
      count_ = static_cast<std::uint32_t>(std::min<std::int64_t>(number, UINT32_MAX));
    } else if (equals_ignoring_case(arguments[i], "block")) {
      if (!is_number || number < 0) return "ERR BLOCK is in milliseconds, with 0 for no limit";
      block_ms_ = static_cast<std::uint64_t>(number);
    } else {
      return std::string(redis::kSyntaxError);
    }
  }
  shape_ = ReplyShape::kEvents;
  body_ = entity::read_events_request(arguments[2], *cursor, count_);
  return {};
}

std::uint32_t ServiceRequest::body_bytes() const {
  std::size_t bytes = words_.empty() ? body_.size() : words_.size() - 1;
  for (const std::string_view word : words_) bytes += word.size();
  return static_cast<std::uint32_t>(bytes);
}

void ServiceRequest::encode(std::span<std::byte> body) const {
  char* at = std::ranges::copy(body_, reinterpret_cast<char*>(body.data())).out;
  for (std::size_t i = 0; i < words_.size(); ++i) {
    if (i != 0) *at++ = ' ';
    at = std::ranges::copy(words_[i], at).out;
  }
}

}  // namespace annulus::proxy
