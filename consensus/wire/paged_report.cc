#include "consensus/wire/paged_report.h"

#include <charconv>
#include <initializer_list>

#include "consensus/wire/greeting_messages.h"
#include "consensus/wire/messages.h"

namespace annulus::consensus {
namespace {

/// The rest is for a line of four numbers.
constexpr std::size_t kReportPageBytes = kSettingsBytesMax - 96;

std::string report_line(std::initializer_list<std::uint64_t> numbers) {
  std::string line = "?";
  for (const std::uint64_t number : numbers) line.append(std::to_string(number)).append(" ");
  line.back() = '\n';
  return line;
}

bool take_report_line(std::string_view& text, std::initializer_list<std::uint64_t*> numbers) {
  if (!PagedReport::is_question(text)) return false;
  text.remove_prefix(1);
  const char* const end = text.data() + text.size();
  for (std::uint64_t* const number : numbers) {
    const std::from_chars_result read = std::from_chars(text.data(), end, *number);
    if (read.ec != std::errc{} || read.ptr == end) return false;
    text = {read.ptr + 1, end};
  }
  return true;
}

}  // namespace

std::string PagedReport::answer(std::string_view question) {
  std::uint64_t id = 0;
  std::uint64_t page = 0;
  const std::unique_lock lock(mutex_, std::try_to_lock);
  if (!lock || !take_report_line(question, {&id, &page})) return {};
  wanted_id_ = id;
  if (id != id_) return {};
  const std::uint64_t pages = text_.size() / kReportPageBytes + 1;
  if (page >= pages) page = 0;
  return report_line({id, edition_, page, pages}) +
         text_.substr(page * kReportPageBytes, kReportPageBytes);
}

void PagedReport::renew(const std::function<std::string()>& write) {
  const std::lock_guard lock(mutex_);
  if (wanted_id_ == id_) return;
  id_ = wanted_id_;
  text_ = write();
  edition_ = std::hash<std::string>{}(text_);
}

std::string PagedReportReader::question() const { return report_line({id_, pages_read_}); }

bool PagedReportReader::on_answer(std::string_view answer) {
  std::uint64_t id = 0;
  std::uint64_t edition = 0;
  std::uint64_t page = 0;
  std::uint64_t pages = 0;
  if (!take_report_line(answer, {&id, &edition, &page, &pages})) return false;
  if (is_complete() || id != id_ || page >= pages) return false;
  const bool starts_over = edition != edition_;
  if (starts_over) *this = PagedReportReader(id_);
  edition_ = edition;
  if (page != pages_read_) return starts_over;
  text_.append(answer);
  pages_ = pages;
  ++pages_read_;
  return true;
}

}  // namespace annulus::consensus
