#include "node/assembly/guards/running_call.h"

#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <cstring>

#include "dataplane/hash.h"
#include "dataplane/quoting.h"
#include "statemachine/batch/command_sequence.h"

namespace annulus::tools {
namespace {

constexpr std::string_view kBodyMark = "body:";
constexpr std::size_t kBytesShown = 32;
constexpr std::size_t kExceptionBytesShown = 256;

/// Text without memory of the heap, for signal handlers.
class Text {
 public:
  Text& operator<<(std::string_view text) {
    const std::size_t bytes = std::min(text.size(), sizeof text_ - used_);
    std::memcpy(text_ + used_, text.data(), bytes);
    used_ += bytes;
    return *this;
  }
  Text& number(std::uint64_t value, unsigned base = 10, std::size_t digits = 1) {
    char reversed[20];
    std::size_t count = 0;
    for (; value != 0 || count < digits; value /= base) {
      reversed[count++] = "0123456789abcdef"[value % base];
    }
    while (count > 0) *this << std::string_view(&reversed[--count], 1);
    return *this;
  }
  std::string_view text() const { return {text_, used_}; }

 private:
  char text_[2'048];
  std::size_t used_ = 0;
};

void name_command(Text& text, const statemachine::Command& command) {
  if (command.header != nullptr) {
    text.number(command.header->session) << ":";
    text.number(without_grant(*command.header));
  } else {
    (text << kBodyMark).number(dataplane::hash_bytes(command.body), 16, 16);
  }
}

void advise_on_timer(Text& text, const statemachine::RunningTimer& timer) {
  (text << "timer ").number(timer.id) << " of entity '";
  for (const char& each : timer.entity) {
    text << (each >= ' ' && each <= '~' ? std::string_view(&each, 1) : "?");
  }
  text << "'\n  Every replica runs this timer, at every start. Fix on_timer(), or drop the timer: "
          "write skip = [\""
       << statemachine::RunningTimer::kSkipMark;
  text.number(timer.hash(), 16, 16)
      << "\"] in the service's [[services]] table on all nodes, and restart them all\n";
}

void show_body(Text& text, std::span<const std::byte> body) {
  (text << ", ").number(body.size()) << " bytes:";
  for (const std::byte byte : body.first(std::min(kBytesShown, body.size()))) {
    (text << " ").number(static_cast<std::uint64_t>(byte), 16, 2);
  }
  text << (body.size() > kBytesShown ? " ...\n" : "\n");
}

}  // namespace

void RunningCall::report_current(std::string_view cause) {
  if (current_ == nullptr) return;
  const RunningCall& call = *current_;
  const statemachine::Replies* const replies = call.replies_;
  const std::size_t at = replies == nullptr ? 0 : replies->count() - call.answered_before_;
  const auto is_read = [replies](const statemachine::Command& command) {
    return is_sent_as_read(command, replies == nullptr ? nullptr : replies->group());
  };
  Text text;
  text << "\nerror: service '" << call.service_ << "' ended this process (" << cause << ") ";
  if (call.storage_call_ != nullptr) {
    (text << "in " << call.storage_call_ << " of key class ").number(call.key_class_) << "\n";
  } else if (const auto* const timer = statemachine::TimerGuard::of_this_thread()) {
    advise_on_timer(text << "in ", *timer);
  } else if (at >= call.commands_.size()) {
    text << "after it had answered its commands\n";
  } else if (is_read(call.commands_[at])) {
    show_body(text << "on a read", call.commands_[at].body);
    text << "  A read changes nothing, and is not replayed. Start this process again, and stop the "
            "client from sending that read until the service is fixed\n";
  } else if (std::ranges::any_of(call.commands_, is_read)) {
    show_body(text << "on a write", call.commands_[at].body);
    text << "  A read beside it may be the cause. Start this process again: reads are not "
            "replayed, so it names the write if it ends once more\n";
  } else {
    name_command(text << "on command ", call.commands_[at]);
    show_body(text, call.commands_[at].body);
    text << "  Every replica that executes it will crash, at every start. To skip the command, "
            "write skip = [\"";
    name_command(text, call.commands_[at]);
    text << "\"] in the service's [[services]] table on all nodes, and restart them all. The "
            "command is then refused\n";
  }
  (void)!write(STDERR_FILENO, text.text().data(), text.text().size());
}

void RunningCall::end_process(const std::exception_ptr& thrown) {
  report_current(log_text(describe_exception(thrown)));
  current_ = nullptr;
  std::abort();
}

std::string describe_exception(const std::exception_ptr& thrown) {
  try {
    std::rethrow_exception(thrown);
  } catch (const std::exception& exception) {
    return "it threw: " +
           std::string(std::string_view(exception.what()).substr(0, kExceptionBytesShown));
  } catch (...) {
    return "it threw";
  }
}

void report_running_command(int signal) {
  RunningCall::report_current(signal == SIGABRT  ? "abort"
                              : signal == SIGFPE ? "arithmetic"
                                                 : "memory");
}

std::string command_name(const statemachine::Command& command) {
  Text text;
  name_command(text, command);
  return std::string(text.text());
}

std::string timer_advice(const statemachine::RunningTimer& timer) {
  Text text;
  advise_on_timer(text, timer);
  return std::string(text.text());
}

Status check_command_name(const std::string& name) {
  const auto only = [](std::string_view text, const char* characters) {
    return !text.empty() && text.find_first_not_of(characters) == std::string_view::npos;
  };
  const std::size_t colon = name.find(':');
  const std::string_view rest = std::string_view(name).substr(std::min(colon, name.size() - 1) + 1);
  const bool good =
      name.starts_with(kBodyMark) || name.starts_with(statemachine::RunningTimer::kSkipMark)
          ? rest.size() == 16 && only(rest, "0123456789abcdef")
          : colon != std::string::npos && only(name.substr(0, colon), "0123456789") &&
                only(rest, "0123456789");
  if (good) return {};
  return Error{
      "'" + name +
      "' names no command; copy the id from the replica's crash message, such as \"81:17\""};
}

}  // namespace annulus::tools
