#include "proxy/protocol/commands/service_reply.h"

#include <algorithm>
#include <array>

#include "proxy/protocol/commands/reply.h"
#include "proxy/protocol/resp/string_writer.h"
#include "services/entity/cursor_text.h"

namespace annulus::proxy {
namespace {

using statemachine::CommandStatus;

constexpr std::size_t kExplanationBytesMax = 4'096;

struct ServiceError {
  CommandStatus status;
  std::string_view code;
  std::string_view explanation;  // if the service gives none
};

constexpr auto kServiceErrors = std::to_array<ServiceError>({
    {CommandStatus::kNotFound, "NOTFOUND ", "the service has not found it"},
    {CommandStatus::kRefused, "REFUSED ", "the service has refused the command"},
    {CommandStatus::kMalformed, "MALFORMED ",
     "the service does not know the command, or it writes and was sent with SERVICE.READ"},
    {CommandStatus::kTooLarge, "TOOLARGE ", "the command or its reply is too large"},
    {CommandStatus::kNoSpace, "OOM ", "the service is full; raise its memory_mb in [[services]]"},
    {CommandStatus::kWrongType, "WRONGTYPE ", "the command does not fit what it names"},
    {CommandStatus::kFailed, "FAILED ", "the service has thrown an exception"},
    {CommandStatus::kTryAgain, "TRYAGAIN ", "the command was not executed; send it again"},
});

}  // namespace

std::string service_error(CommandStatus status, std::string_view reply) {
  const auto* const error = std::ranges::find(kServiceErrors, status, &ServiceError::status);
  if (error == kServiceErrors.end()) return std::string(error_text(status));
  return std::string(error->code)
      .append(reply.empty() ? error->explanation : reply.substr(0, kExplanationBytesMax));
}

std::string events_reply(CommandStatus status, std::string_view reply) {
  namespace entity = statemachine::entity;
  std::string text;
  StringWriter writer(text, false);
  const auto page = status == CommandStatus::kOk ? entity::decode_events(reply) : std::nullopt;
  if (page) {
    writer.array(2);
    writer.bulk(entity::cursor_text(page->next));
    writer.array(page->events.size());
    for (const auto& [after, bytes] : page->events) {
      writer.array(2);
      writer.bulk(entity::cursor_text(after));
      writer.bulk(bytes);
    }
  } else if (status == CommandStatus::kNotFound) {
    writer.error(std::string("TOOLATE ").append(reply));
  } else if (status == CommandStatus::kRefused) {
    writer.error(std::string("RESTORED ").append(reply));
  } else if (status == CommandStatus::kOutcomeUnknown) {
    writer.error(error_text(CommandStatus::kNotSent));  // A read is safe to repeat.
  } else {
    writer.error(service_error(status, reply));
  }
  return text;
}

}  // namespace annulus::proxy
